# The standbys lose the home one after the other, and then it dies. Its domUs write again, also if DRBD leaves a resync stuck
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
# DRBD's race strikes about one disk in five, so there are two.
replicated_domu web a
replicated_domu mail a
cable a b down
cable a c down
each writes_on a
power_fails a
# Whether it has struck is for the log.
on b 'drbdsetup status'
for guest in web mail; do
	fails_over b "xen-migrate failover $guest --reason burnt --yes"
	gives 0 "$guest is now running on dom0-b"
	[[ $out != *'No changes made'* ]] || fail "$guest was started, and it says that nothing has changed"
done
each runs_only_on b
drbd_settles
for resource in r0 r1; do
	replicates $resource b c && replicates $resource c b || fail "$resource is not replicated between the survivors"
done
