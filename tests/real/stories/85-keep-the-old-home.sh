# The old home returns with writes of its own, and joins the third replica; its data outlasts the stop, and is kept
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
replicated_domu web a
root_ssh_from b
everywhere sync
# Both cables go at once, so that the standbys stay equal.
on a 'ip link set eth1 down; ip link set eth2 down'
cables=([ab]=down [ba]=down [ac]=down [ca]=down)
drbd_settles
writes_on a
power_fails a
cp "$JOURNAL" "$RUN/journal-of-a"
on b 'xen-migrate failover web --reason burnt --yes'
gives 0
writes_on b

has_left_c() { dom0 a 'drbdadm cstate r0:dom0-c' </dev/null | grep -qx StandAlone; }
has_its_writes() { JOURNAL=$RUN/journal-of-a writes_are_on "$@"; } # host…

cables=()
power_returns a
has_its_writes a

# It joins the third, unless it has done so at its boot. Only its refusal of the resync can save it then.
on a 'xen-drbd-auto stop; drbdadm connect r0:dom0-c'
on c 'drbdadm connect r0:dom0-a'
until_on a 'drbdadm cstate r0:dom0-c | grep -qx Connected' || fail "DRBD does not join them, so nothing can be shown"
on b 'xen-migrate recover web --keep dom0-a --yes'
gives 3 'shut web down'
on b 'xen-migrate stop web'
gives 0
eventually has_left_c || fail "dom0-a has not refused the resync"
has_its_writes a

on b 'xen-migrate recover web --keep dom0-a --yes'
gives 0 'all replicas get the data of dom0-a'
drbd_settles
is_fully_replicated || fail "recover has not connected all three"
has_its_writes a b c

# The operator has discarded the whole life on dom0-b. The judge would take it for a start from old data.
grep -v '^b web ' "$JOURNAL" >"$RUN/journal-without-b"
cat "$RUN/journal-without-b" >"$JOURNAL"
on a 'xen-migrate start web'
gives 0
runs_only_on a
came_up_on a a
