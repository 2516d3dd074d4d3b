# The disk at home fails: the standby may not go down, the domU leaves live for the good disk, and comes back once its own is mended
# shellcheck shell=bash disable=SC2154
file_fences
new_domu a
listed a
on a 'drbdadm detach r0'
gives 0
beats_go_on a
on b 'xen-migrate migrate ALL'
gives 6 web
on b 'xen-migrate check'
gives 3 web
on a 'xen-migrate status'
gives 0 "xen-migrate migrate web"
on a 'xen-migrate migrate web'
gives 0 "web is now running on dom0-b"
expect_one_copy b
beats_go_on b
on a 'xen-migrate reverse web'
gives 3 "no changes made"
on a 'drbdadm attach r0'
gives 0
roles b
on a 'xen-migrate reverse web'
gives 0 "web is now running on dom0-a"
expect_runs_on a
two_primaries forbidden
beats_go_on a
