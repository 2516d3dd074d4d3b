# The home has no disk while its only standby reboots, which leaves that one Consistent. The timer mends it, and a start does so at once
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
from_the_package_with_keys
about web
domus=web
home_of[web]=a
for host in a b; do shred -n 0 -z "$(disk_file $host r0)"; done
file=$(resource_file r0 '' | sed '/on dom0-c/d; s/ dom0-c;/;/')
together 'a b' 0 "echo '$file' >/etc/drbd.d/r0.res && drbdadm create-md --force r0 && drbdadm up r0 && drbdsetup wait-connect-resource r0"
small_config web drbd:r0,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'drbdadm new-current-uuid --clear-bitmap r0/0 && echo web dom0-b >>/etc/xen/migrate-tab.txt && xen-drbd-auto start web && xen-migrate check --sync-only'
gives 0
born=yes
writes_on a
on a 'xen-migrate stop web'
gives 0

b_sees() { # pattern
	dom0 b 'drbdsetup events2 --now r0' </dev/null | grep -qE -e "$1"
}

leave_b_consistent() {
	on a 'drbdadm detach r0'
	gives 0
	together 'a b' 0 sync
	"$here/down" b 9>&-
	"$here/up" b 9>&-
	listen_to b
	on b 'drbdadm up all'
	eventually b_sees 'connection:Connected' || fail "DRBD has not connected"
	on a 'drbdadm attach r0'
	eventually b_sees 'peer-disk:UpToDate' || fail "the disk of dom0-a has not come back"
	b_sees '^exists device .* disk:Consistent' || fail "the disk of dom0-b is not Consistent, so nothing can be shown"
}

# A promotion by hand leaves the standby behind.
leave_b_consistent
on a 'drbdadm primary r0 && echo written-by-hand | dd of=/dev/drbd0 bs=512 seek=2000 conv=sync oflag=direct'
gives 0
has_that_write() { grep -aq written-by-hand "$(disk_file b r0)"; }
! has_that_write || fail "dom0-b has got the write, so nothing can be shown"
on b 'xen-migrate check --sync-only'
out=${out//$'\n'/ }
gives 0 'resyncing the whole disk here'
eventually b_sees '^exists device .* disk:UpToDate' || fail "the disk of dom0-b was not resynced"
has_that_write || fail "LOST: the write by hand is not on dom0-b"
on a 'drbdadm secondary r0'
gives 0

leave_b_consistent
on a 'xen-migrate start web'
gives 0
writes_on a
power_fails a
on b 'xen-migrate failover dom0-a --reason burnt --yes'
gives 0
writes_on b
writes_are_on b
ran_once
