# The standby's disk fails: the Primary begins a new generation, and the domU starts again on the only good disk
# shellcheck shell=bash disable=SC2154
generations() {
	on a 'drbdadm get-gi r0; drbdadm dstate r0'
	gives 0
}
file_fences
new_domu a
listed a
generations
on b 'drbdadm detach r0'
gives 0
beats_go_on a
generations
on b 'xen-migrate status --exit-code'
gives 1 failed
on a 'xen-migrate stop web'
gives 0
generations
on a 'xen-migrate start web'
gives 0 "web is now running on dom0-a"
lives_again a
generations
on b 'drbdadm attach r0'
gives 0
roles a
expect_runs_on a
beats_go_on a
