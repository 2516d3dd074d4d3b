# A cut at the handover, then a failed disk: no write is lost, and the domU does not move onto a disk that a third has marks for
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
verify_alg=crc32c replicated_domu web a
cut_at_the_handover a b
gives 5
runs_only_on b
cable a b up
on a 'xen-migrate recover web'
gives 0
drbd_settles
replicas_agree
on b 'drbdadm detach --force r0'
gives 0
writes_on b
drbd_settles
writes_are_on a c

# A block that only dom0-c knows to differ, as after a write that reached it alone.
echo other | dd of="$(disk_file a r0)" bs=1M seek=8 conv=notrunc status=none
on c 'drbdadm verify r0:dom0-a'
gives 0
drbd_settles
has_marks c a || fail "dom0-c has found no difference, so nothing can be shown"
on a 'xen-migrate reverse web'
gives 3
runs_only_on b

on c 'drbdadm invalidate-remote --reset-bitmap=no r0:dom0-a'
gives 0
drbd_settles
on a 'xen-migrate reverse web'
gives 0
on b 'drbdadm attach r0'
gives 0
put_in_order a
