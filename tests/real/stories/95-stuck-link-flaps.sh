# A stuck link flaps, so DRBD is about to forget what the standby lacks. The timer saves those writes, and so does a stop
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
replicated_domu mail a

stuck_link_flaps() {
	leave_b_stuck
	on b 'for r in r0 r1; do drbdadm disconnect $r:dom0-c && drbdadm connect $r:dom0-c || exit 1; done'
	gives 0
	drbd_settles
	each writes_on a
	shows b '^exists device .* disk:Outdated' || fail "no disk has stayed Outdated, so nothing can be shown"
}

stuck_link_flaps
on b 'xen-migrate check --sync-only'
out=${out//$'\n'/ }
gives 0 'resyncing the whole disk here'
drbd_settles
each writes_are_on a b c

stuck_link_flaps
on a 'xen-migrate stop web && xen-migrate stop mail'
gives 0
drbd_settles
each writes_are_on a b c
on b 'xen-migrate start web && xen-migrate start mail'
gives 0
each runs_only_on b
