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

declare -A took paused
timed() { # name, a|b where it is typed, command, a|b where the domU is then
	local begin=$EPOCHREALTIME
	on "$2" "$3"
	took[$1]=$(since "$begin")
	gives 0
	expect_runs_on "$4"
	beats_go_on "$4"
	paused[$1]=$(last_pause)
}

ratio() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.2f", a / b }'; }

compare() { # the link in words
	timed xl a 'xl migrate web dom0-b' b
	timed xl_back b 'xl migrate web dom0-a' a
	timed migrate a 'xen-migrate migrate web -v' b
	timed reverse a 'xen-migrate reverse web -v' a
	say "$1: migrate ${took[migrate]} s, xl migrate ${took[xl]} s: $(ratio "${took[migrate]}" "${took[xl]}")"
	say "$1: reverse ${took[reverse]} s: $(ratio "${took[reverse]}" "${took[migrate]}") of migrate"
	say "$1: pauses there and back ${paused[migrate]} and ${paused[reverse]} s, with xl migrate ${paused[xl]} and ${paused[xl_back]} s"
}

# Plain xl migrate needs both.
root_ssh
file_says yes
busy_domu
compare 'no limit'
timed limited a 'xen-migrate migrate web -v --bwlimit 8Mbit' b
say "--bwlimit 8Mbit: migrate ${took[limited]} s, pause ${paused[limited]} s"
on a 'xen-migrate reverse web'
gives 0
beats_go_on a
together 'a b' 0 'tc qdisc add dev xenbr0 root tbf rate 8mbit burst 32kb latency 50ms'
for host in a b; do [ "${rcs[$host]}" = 0 ] || fail "tc on dom0-$host: ${outs[$host]}"; done
compare '8 Mbit/s'
together 'a b' 0 'tc qdisc del dev xenbr0 root'
record_is a none
record_is b none
