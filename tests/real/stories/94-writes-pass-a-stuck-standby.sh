# The home returns while its standbys are stuck with each other, and one of them gets no writes. After recover it has them all
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
replicated_domu mail a
leave_b_stuck

on b 'xen-migrate recover web && xen-migrate recover mail'
out=${out//$'\n'/ }
gives 0 'resyncing the whole disk here'
put_in_order a
each runs_only_on a
each writes_are_on a b c

# The other end needs no reconnect.
leave_b_stuck
on c 'xen-migrate recover web && xen-migrate recover mail'
out=${out//$'\n'/ }
gives 0 'restarting it'
drbd_settles
each writes_are_on a b c
