# PostgreSQL on ext4 loses no acknowledged row through migrations, the standby's death and a failover; its client's stalls beside xl migrate
# shellcheck shell=bash disable=SC2154
# The stalls are for a person to judge, like all times here.

LIMIT=0.8

# Each has a list of seconds, for xl and for ours.
declare -A stalls
measure() { # xl|ours|uncounted, a|b where it is typed, command, a|b where the domU is then
	local before stall
	before=$(client_answers b)
	on "$2" "$3"
	gives 0
	client_goes_on b
	expect_runs_on "$4"
	stall=$(longest_stall b "$before")
	stalls[$1]+=" $stall"
	echo "stall-$1 $stall" >>"$figures"
	say "$1: the client's longest stall was $stall s"
}

# As drbd-utils documents it: its block-drbd, and two Primaries allowed for good.
set_up_for_xl() {
	old_script a
	old_script b
	file_says yes
}

set_up_for_ours() {
	our_script a
	our_script b
	file_says no
}

database_disks
file_fences
root_ssh
guest_bridge 'a b'
client_address b
database_config
on a 'xen-migrate start web'
gives 0
database_answers
database_client_connects

say "--- five migrations of each kind, in turns: three there and two back"
for turn in 1 2 3; do
	set_up_for_xl
	measure xl a 'xl migrate web dom0-b' b
	if [ $turn = 3 ]; then way_back=uncounted; else way_back=xl; fi
	measure $way_back b 'xl migrate web dom0-a' a
	set_up_for_ours
	measure ours a 'xen-migrate migrate web' b
	[ $turn = 3 ] || measure ours a 'xen-migrate reverse web' a
done
ours=$(median "${stalls[ours]}") xl=$(median "${stalls[xl]}")
say "longest stall, median of five: ours $ours s (of${stalls[ours]}), xl migrate $xl s (of${stalls[xl]})"
say "$(awk -v ours="$ours" -v xl="$xl" -v limit=$LIMIT 'BEGIN {
	printf "ratio %.2f, at most %s: %s", ours / xl, limit, ours <= limit * xl ? "met" : "MISSED" }')"
no_row_is_lost

say "--- the standby dies, and comes back"
before=$(client_answers b)
loses_power a
is_alone b
client_goes_on b
say "the client's longest stall was $(longest_stall b "$before") s"
comes_up a
guest_bridge a
on a 'xen-migrate reverse web'
gives 0
client_goes_on b
expect_runs_on a

say "--- its host dies while the client commits"
loses_power a
is_alone b
database_client_ends
on b "xen-migrate failover ALL --host dom0-a --reason 'power supply burnt' --yes"
gives 0 "web is now running on dom0-b"
database_answers
no_row_is_lost
database_client_connects
database_client_ends
