# A PV domU, which this Xen cannot migrate live, moves cold and comes back; it is stopped, and stays off through a boot of both Dom0s
# shellcheck shell=bash disable=SC2154
config 'drbd:r0,xvda,w'
together 'a b' 0 'sed -i s/pvh/pv/ /etc/xen/web.cfg && cp /etc/xen/web.cfg /etc/xen/drbd-auto/'
auto_starts
on a 'xen-migrate migrate web'
gives 3 "no changes made" "--cold"
on a 'xen-migrate migrate web --cold'
gives 0
lives_again b
expect_runs_on b
record_is a "away dom0-b"
on a 'xen-migrate reverse web --cold'
gives 0
lives_again a
expect_runs_on a
options_shut
on a 'xen-migrate stop web'
gives 0
loses_power a b
boots a b
until_on a 'drbdadm dstate r0 | grep -q UpToDate/UpToDate' || fail "DRBD does not connect"
for host in a b; do
	on $host 'xen-drbd-auto start'
	gives 0
	idle $host
done
on a 'xen-migrate status --exit-code'
gives 0 "web off"
on a 'xen-migrate start web'
gives 0
lives_again a
expect_runs_on a
