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

median() { # list
	xargs -n 1 <<<"$1" | sort -n | awk '{ v[NR] = $1 } END { printf "%.1f", (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'
}

# The cap of the domU in Xen's scheduler; 0 is none.
cap_is() { # a|b percent
	on "$1" "xl sched-credit2 -d $domu"
	[ "${out##* }" = "$2" ] || fail "the cap on dom0-$1 is not $2"
}
