# A quorum would overwrite the old home, which refuses, and is kept. Before, the standby is outdated at once, and a crash needs nobody
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
from_the_package_with_keys
replicated_domu web a quorum
root_ssh_from b
everywhere sync

shows_on() { dom0 "$1" 'drbdsetup events2 --now r0' </dev/null | grep -qE -e "$2"; } # host pattern

# The writes that the home had not confirmed are overwritten without a question.
on a 'ip link set eth1 down; ip link set eth2 down'
cables=([ab]=down [ba]=down [ac]=down [ca]=down)
drbd_settles
power_fails a
on b 'xen-migrate failover dom0-a --reason burnt --yes'
gives 0
writes_on b
cables=()
power_returns a
is_fully_replicated || fail "the home was not resynced after an ordinary crash"
on b 'xen-migrate rebalance --yes'
gives 0
runs_only_on a

# The home goes on with dom0-c. These Dom0s have no timer, so only the helper can tell dom0-b.
on b 'for end in dport sport; do ip rule add ipproto tcp $end 7788 blackhole; done'
eventually shows_on b '^exists device .* disk:Outdated' || fail "dom0-b was not outdated"
writes_on a
power_fails a c
cp "$JOURNAL" "$RUN/journal-of-a"
on b 'for end in dport sport; do ip rule del ipproto tcp $end 7788 blackhole; done'
on b 'xen-migrate failover dom0-a --dead dom0-c --reason burnt --yes'
gives 6
on b 'xen-migrate failover dom0-a --dead dom0-c --reason burnt --yes --accept-old-data'
gives 0
writes_on b
gives_up_writes_that_lack_on b
everywhere sync

# The old home returns alone, without a quorum.
has_its_writes() { JOURNAL=$RUN/journal-of-a writes_are_on "$@"; } # host…
power_returns a
until_on a 'dmesg | grep -q "before-resync-target handler returned 1"' || fail "dom0-a has not refused"
has_its_writes a
on b 'xen-migrate status --fleet'
gives 4 'dom0-a: DRBD r0 has refused to be overwritten' '--keep dom0-b'
power_returns c
has_its_writes a
on b 'xen-migrate stop web && xen-migrate recover web --keep dom0-a --yes'
gives 0 'all replicas get the data of dom0-a'
drbd_settles
is_fully_replicated || fail "recover has not connected all three"
# The operator has discarded the second life on dom0-b, and taken back what its failover gave up.
cat "$RUN/journal-of-a" >"$JOURNAL"
writes_are_on a b c
on a 'xen-migrate start web'
gives 0
runs_only_on a
