# One Dom0 has the block-drbd of drbd-utils, then the other: check says so, the domU goes there and back, and both scripts are timed
# shellcheck shell=bash disable=SC2154
timed_rounds() { # the Dom0 with the old script
	local host
	for host in a b; do timed_script $host; done
	for _ in $(seq "$REAL_ROUNDS"); do
		moves_to b 'xen-migrate migrate web'
		moves_to a 'xen-migrate reverse web'
	done
	script_times "$1" old
	script_times "$(other "$1")" ours
}
old_script a
new_domu a
on a 'xen-migrate check'
gives "$rc" "xen-drbd replace-block-drbd"
timed_rounds a
# Ours finds a disk that the old one has attached.
our_script a
old_script b
timed_rounds b
