# shellcheck shell=bash
# More words for stories: busy guests, slow links and pauses. Sourced after story.sh.

# The same domU on dom0-a, which also runs this command.
busy_domu() { # command
	local host before work="/bin/busybox --install -s /bin; mount -t devtmpfs dev /dev; ($1) & exec /init"
	for host in a b; do
		dom0 "$host" 'sed -i /^extra/d /etc/xen/web.cfg; cat >>/etc/xen/web.cfg' <<-END
			extra = 'console=hvc0 quiet mitigations=off norandmaps loglevel=1 disks=1 rdinit=/bin/sh -- -c "$work"'
		END
	done
	before=$(last_beat a)
	on a 'xl create -q /etc/xen/web.cfg'
	gives 0
	until_on a "n=\$($LAST_BEAT); [ \"\${n:-0}\" -ge $((before + 2)) ]" || fail "the domU does not start counting"
	born=yes
}

slow_link() { # rate
	local host
	together 'a b' 0 "tc qdisc add dev xenbr0 root tbf rate $1 burst 32kb latency 50ms"
	for host in a b; do [ "${rcs[$host]}" = 0 ] || fail "tc on dom0-$host: ${outs[$host]}"; done
}

# The time between the domU's last beat on one Dom0 and its first on the other.
last_pause() {
	local host
	for host in a b; do dom0 "$host" 'cat /root/beats' </dev/null; done | tr -d '\r' | grep -a ' beat ' | sort -k4n |
		awk 'p && $2 != on { gap = $1 - p } { p = $1; on = $2 } END { printf "%.1f", gap }'
}

median() { # list [digits]
	xargs -n 1 <<<"$1" | sort -n | awk -v form="%.${2:-1}f" '{ v[NR] = $1 } END { printf form, (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'
}

# The cap of the domU in Xen's scheduler; 0 is none.
cap_is() { # a|b percent
	on "$1" "xl sched-credit2 -d $domu"
	[ "${out##* }" = "$2" ] || fail "the cap on dom0-$1 is not $2"
}

# For busy_domu: says "tick" four times a second. Unlike a beat, that needs no program and no disk, so it shows when the guest runs.
TICKS='mkfifo /t; while :; do echo tick; read -t 0.25 <>/t; done >/dev/hvc0'

# For busy_domu: keeps rewriting 4 MB that cannot be compressed. Starting dd for each piece makes it a few times as fast as 8 Mbit/s.
REWRITES='n=0; while :; do dd if=/dev/urandom of=/b bs=192k count=1 seek=$n conv=notrunc; n=$(((n + 1) % 21)); done 2>/dev/null'

# Before a domU with TICKS is created. Without its files, the watch would look at the console only once a second.
watch_ticks() {
	local host
	together 'a b' 0 'cd /var/log/xen/console && touch guest-web.log guest-web--incoming.log'
	for host in a b; do watch_beats "$host"; done
}

# How many seconds the clock of a Dom0 is ahead of ours, by the quickest of five lines.
clock_ahead() { # a|b
	local time
	dom0 "$1" 'for _ in 1 2 3 4 5; do echo $EPOCHREALTIME; sleep 0.1; done' </dev/null |
		while read -r time; do echo "$time $EPOCHREALTIME"; done |
		awk 'NR == 1 || $1 - $2 > most { most = $1 - $2 } END { printf "%.3f", most }'
}

# Two times between ticks: the one with the last change of the Dom0 in it, and the longest.
tick_gaps() { # since when, by our clock
	local host ahead
	for host in a b; do
		ahead=$(clock_ahead "$host")
		dom0 "$host" 'grep -a " tick" /root/beats' </dev/null | awk -v ahead="$ahead" '{ printf "%.3f %s\n", $1 - ahead, $2 }'
	done | sort -n | awk -v since="$1" '$1 < since { next }
		p && $2 != on { change = $1 - p }
		p && $1 - p > longest { longest = $1 - p }
		{ p = $1; on = $2 }
		END { printf "%.1f %.1f\n", change, longest }'
}
