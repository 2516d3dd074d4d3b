# One of three disks has failed, and the home reboots. Its domU starts again without a failover
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
spends_the_pair
replicated_domu web a
on c 'drbdadm detach r0'
gives 0
writes_on a
# These Dom0s have no timer.
on a 'xen-migrate check --sync-only'
shut_down_on a
on a sync
power_fails a
power_returns a
on a 'drbdsetup status'
writes_on a
runs_only_on a

on c 'drbdadm attach r0'
gives 0
drbd_settles
is_fully_replicated || fail "the disk of dom0-c has not caught up"
