# Beside plain xl migrate, with a guest that keeps changing its memory: times and pauses on a link of 8 Mbit/s, without a limit, and with --bwlimit
# shellcheck shell=bash disable=SC2154
# The figures are for a person to judge, like all times here.

# Each has a list of seconds for each name.
declare -A took paused
timed() { # name, a|b where it is typed, command, a|b where the domU is then
	local begin=$EPOCHREALTIME
	on "$2" "$3"
	took[$1]+=" $(since "$begin")"
	gives 0
	expect_runs_on "$4"
	beats_go_on "$4"
	paused[$1]+=" $(last_pause)"
}

ratio() { # name, name
	awk -v a="$(median "${took[$1]}")" -v b="$(median "${took[$2]}")" 'BEGIN { printf "%.2f", a / b }'
}

round() {
	timed xl a 'xl migrate web dom0-b' b
	timed xl_back b 'xl migrate web dom0-a' a
	timed migrate a 'xen-migrate migrate web -v' b
	timed reverse a 'xen-migrate reverse web -v' a
}

report() { # the link in words
	local name
	for name in "${!took[@]}"; do
		say "$1: $name took${took[$name]} s, with pauses of${paused[$name]} s"
	done
	say "$1: migrate takes $(ratio migrate xl) of xl migrate, reverse $(ratio reverse migrate) of migrate"
	say "$1: median pause $(median "${paused[migrate]} ${paused[reverse]}") s, with xl migrate $(median "${paused[xl]} ${paused[xl_back]}") s"
}

# Plain xl migrate needs both.
root_ssh
file_says yes
# It writes a file of 2 MB into its memory every second.
busy_domu 'while sleep 1; do cp /bin/busybox /churn; done'
# The speed of an emulated host varies by a quarter from one minute to the next.
for _ in 1 2 3; do
	round
	timed limited a 'xen-migrate migrate web -v --bwlimit 8Mbit' b
	timed limited a 'xen-migrate reverse web -v --bwlimit 8Mbit' a
done
report 'no limit'
say "--bwlimit 8Mbit: median pause $(median "${paused[limited]}") s"
took=() paused=()
slow_link 8mbit
round
report '8 Mbit/s'
together 'a b' 0 'tc qdisc del dev xenbr0 root'
record_is a none
record_is b none
