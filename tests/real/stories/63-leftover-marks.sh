# A Dom0 returns and is resynced by two at once; rebalance leaves no marks, and the domU can move to each
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
power_fails a
on b 'xen-migrate failover web --reason burnt --yes'
gives 0
on b 'xen-migrate migrate web dom0-c'
gives 0
# The resync between the survivors gives them different bitmap UUIDs for dom0-a.
power_fails b
writes_on c
power_returns b
power_returns a
# Whether DRBD leaves any depends on which resync ends first.
for host in a b c; do
	if has_marks $host; then say "DRBD has left marks on dom0-$host"; fi
done
on a 'xen-migrate rebalance --yes'
gives 0
drbd_settles
runs_only_on a
for host in a b c; do
	if has_marks $host; then fail "dom0-$host still has blocks marked out of sync"; fi
done
on a 'xen-migrate migrate web dom0-c --dry-run'
gives 0
on a 'xen-migrate migrate web dom0-b'
gives 0
runs_only_on b
