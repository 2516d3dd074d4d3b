# The cable is cut at the handover; one recover connects the two again, beside a third that stayed connected
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
# dom0-b comes before dom0-c in the resource, and `drbdadm connect` stops at the first peer that is connected.
cut_at_the_handover a c
gives 5
runs_only_on c
cable a c up
on a 'xen-migrate recover web'
gives 0
drbd_settles
is_fully_replicated || fail "recover has not connected all three"
replicas_agree
runs_only_on c
on a 'xen-migrate status --fleet --exit-code'
gives 0
