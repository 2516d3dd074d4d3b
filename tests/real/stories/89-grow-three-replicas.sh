# A disk with three replicas grows twice under a writing domU, into space that is not zero, and no resync begins
# Needs: three Dom0s, DRBD 9
# Disks: 512M
# shellcheck shell=bash disable=SC2154
spends_the_pair
volume_groups
common_section
root_ssh_from a
adds_a_small_disk a b c
starts_on_its_volume a

for size in 8M 12M; do
	on a "xen-migrate disk grow web --size $size --yes"
	gives 0 'now has'
done
has_grown_by_zeros a b c
runs_only_on a
came_up_on a
volume_has_all a b c
