# Beside plain xl migrate, with a guest that keeps changing its memory: times and pauses on a link of 8 Mbit/s, without a limit, and with --bwlimit
# shellcheck shell=bash disable=SC2154
# The figures are for a person to judge, like all times here.

# The same domU, which also writes a file of 2 MB into its memory every second.
busy_domu() {
	local host churn='/bin/busybox mount -t devtmpfs dev /dev; while /bin/busybox sleep 1; do /bin/busybox cp /bin/busybox /churn; done & exec /init'
	for host in a b; do
		dom0 "$host" 'sed -i /^extra/d /etc/xen/web.cfg; cat >>/etc/xen/web.cfg' <<-END
			extra = 'console=hvc0 quiet mitigations=off norandmaps loglevel=1 disks=1 rdinit=/bin/sh -- -c "$churn"'
		END
	done
	on a 'xl create -q /etc/xen/web.cfg'
	gives 0
	until_on a "grep -aq '^beat 2' /var/log/xen/console/guest-web.log" || fail "the domU does not start counting"
	# shellcheck disable=SC2034
	born=yes
}

# The time between the domU's last beat on one Dom0 and its first on the other.
last_pause() {
	for host in a b; do dom0 "$host" 'cat /root/beats' </dev/null; done | tr -d '\r' | grep -a ' beat ' | sort -k4n |
		awk 'p && $2 != on { gap = $1 - p } { p = $1; on = $2 } END { printf "%.1f", gap }'
}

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

median() { # list
	xargs -n 1 <<<"$1" | sort -n | awk '{ v[NR] = $1 } END { printf "%.1f", (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'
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
busy_domu
# The speed of an emulated host varies by a quarter from one minute to the next.
for _ in 1 2 3; do
	round
	timed limited a 'xen-migrate migrate web -v --bwlimit 8Mbit' b
	timed limited a 'xen-migrate reverse web -v --bwlimit 8Mbit' a
done
report 'no limit'
say "--bwlimit 8Mbit: median pause $(median "${paused[limited]}") s"
took=() paused=()
together 'a b' 0 'tc qdisc add dev xenbr0 root tbf rate 8mbit burst 32kb latency 50ms'
for host in a b; do [ "${rcs[$host]}" = 0 ] || fail "tc on dom0-$host: ${outs[$host]}"; done
round
report '8 Mbit/s'
together 'a b' 0 'tc qdisc del dev xenbr0 root'
record_is a none
record_is b none
