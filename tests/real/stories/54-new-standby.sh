# "Give a domU a new standby" of the manual: dom0-b comes back as another machine, with a blank disk and a new address
# shellcheck shell=bash disable=SC2154
new_address='sed -i s/192.0.2.2:/192.0.2.3:/ /etc/drbd.d/r0.res'
file_fences
new_domu a
listed a
on b 'drbdadm down r0 && rm /etc/xen/web.cfg'
gives 0
beats_go_on a
on a 'xen-migrate status'
gives 0 "not replicated"
on b 'blkdiscard --force --zeroout /dev/vdb && ip addr replace 192.0.2.3/24 dev xenbr0'
gives 0
on b "$new_address && drbdadm create-md r0 && drbdadm up r0"
gives 0
on a "$new_address && drbdadm adjust r0"
gives 0
until_on a 'drbdadm dstate r0 | grep -qx UpToDate/UpToDate' || fail "the new standby was not synchronised"
on a 'xen-migrate check --sync'
gives 0
on a 'xen-migrate migrate web'
gives 0 "web is now running on dom0-b"
expect_runs_on b
beats_go_on b
