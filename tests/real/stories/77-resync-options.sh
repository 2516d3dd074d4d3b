# The rate of a resync and the latency of a reader, for several floors and fill targets
# Needs: three Dom0s, DRBD 8.4
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
volume_groups
common_section
root_ssh_from a
on a 'xen-migrate disk add web --size 256M --on dom0-a,dom0-b --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes && drbdadm primary web'
gives 0

measures_a_resync web idle
say "measured: our options without a reader: $rate KiB/s"
# The first pair is DRBD's default. The two ceilings stay ours, and these hosts reach neither.
for options in '250k 50k' '250k 1M' '20M 50k' '4M 1M' '20M 1M' '20M 4M'; do
	read -r floor target <<<"$options"
	in_the_pair everywhere "drbdadm disk-options --c-min-rate=$floor --c-fill-target=$target web"
	measures_a_resync web
	say "measured: c-min-rate $floor, c-fill-target $target: $rate KiB/s, $latency ms a read"
done
