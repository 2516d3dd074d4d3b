# The home returns while its standbys are stuck with each other, and one of them gets no writes. After recover it has them all
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
replicated_domu mail a
# DRBD's race strikes about one disk in four.
for _ in $(seq 12); do
	mend_cables
	cable a b down
	each writes_on a
	cable a c down
	if shows b 'replication:WFBitMapT'; then break; fi
done
shows b 'replication:WFBitMapT' || fail "DRBD has left no resync stuck, so nothing can be shown"
mend_cables
each writes_on a
on b 'drbdsetup status --statistics'

on b 'xen-migrate recover web && xen-migrate recover mail'
gives 0 whole
put_in_order a
each runs_only_on a
each writes_are_on a b c
