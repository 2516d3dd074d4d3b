# On DRBD 8.4, the old home refuses a policy that would discard it, and either side can be kept. The standby is outdated at once
# Needs: three Dom0s, DRBD 8.4
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
from_the_package_with_keys
mirrored_domu web a b
root_ssh_from b
on a 'xen-migrate check --sync-only'
gives 0
# The operator's own handler, and the policy of DRBD's guide.
together 'a b' 0 'sed -i "s|protocol C;|& after-sb-1pri discard-secondary;|; s|startup {|handlers { after-resync-target \"touch /root/resynced\"; } &|" \
	/etc/drbd.d/r0.res && drbdadm adjust r0 && sync'

has_state() { dom0 "$1" 'cat /proc/drbd' </dev/null | grep -q -e "$2"; } # host pattern

# These Dom0s have no timer, so only the helper can tell dom0-b.
on a 'for end in dport sport; do ip rule add ipproto tcp $end 7788 blackhole; done'
eventually has_state b 'ds:Outdated/' || fail "dom0-b was not outdated"
writes_on a
on a 'for end in dport sport; do ip rule del ipproto tcp $end 7788 blackhole; done'
eventually has_state b 'cs:Connected .* ds:UpToDate/UpToDate' || fail "dom0-b was not resynced"
until_on b '[ -e /root/resynced ]' || fail "the operator's handler has not run"

# The home writes alone and dies, and returns after a failover.
split_and_return() {
	cable a b down
	cable a c down
	drbd_settles
	writes_on a
	power_fails a
	cp "$JOURNAL" "$RUN/journal-of-a"
	on b 'xen-migrate failover web --dead dom0-a --reason burnt --yes'
	gives 0
	writes_on b
	gives_up_writes_that_lack_on b
	mend_cables
	power_returns a
	eventually has_state a cs:StandAlone || fail "dom0-a has not refused"
	JOURNAL=$RUN/journal-of-a writes_are_on a
	on b 'xen-migrate status --fleet'
	gives 0 'dom0-a: DRBD r0 has refused to be overwritten' '--keep dom0-b'
}

split_and_return
on b 'xen-migrate recover web --keep dom0-b --yes'
gives 0 'all replicas get the data of dom0-b'
eventually has_state a 'cs:Connected .* ds:UpToDate/UpToDate' || fail "dom0-a was not resynced"
writes_are_on a b
on b 'xen-migrate rebalance --yes'
gives 0
runs_only_on a

split_and_return
on b 'xen-migrate stop web && xen-migrate recover web --keep dom0-a --yes'
gives 0 'all replicas get the data of dom0-a'
eventually has_state b 'cs:Connected .* ds:UpToDate/UpToDate' || fail "dom0-b was not resynced"
# The operator has discarded the second life on dom0-b, and taken back what its failover gave up.
cat "$RUN/journal-of-a" >"$JOURNAL"
writes_are_on a b
on a 'xen-migrate start web'
gives 0
runs_only_on a

# The home fills the new disk of a standby that it cannot ask, and waits for its answer.
everywhere sync
power_fails a
on b 'drbdadm detach r0 && drbdadm -- --force create-md r0 && drbdadm attach r0 && ip rule add to 192.0.2.1 ipproto tcp sport 22 blackhole'
gives 0
power_returns a
eventually has_state b 'cs:Connected .* ds:UpToDate/UpToDate' || fail "dom0-b was not filled"
# The daemon has the lock for as long as it tries to ask.
until_on a 'xen-migrate start web 2>&1 | grep "was empty on dom0-b"' || fail "dom0-a does not wait for dom0-b"
on b 'ip rule del to 192.0.2.1 ipproto tcp sport 22 blackhole'
on a 'xen-drbd-auto reload'
runs_only_on a

# After a removal, DRBD calls drbdadm again.
on c 'dpkg -r xen-drbd &&
	grep -x /sbin/drbdadm /sys/module/drbd/parameters/usermode_helper && ! modprobe -c | grep usermode_helper'
gives 0
