# shellcheck shell=bash
# More words for stories: a domU with a network card, and its client. Sourced after story.sh.
#
# The guests' network is a VLAN on the link between the Dom0s. Its bridge is guestbr, and the client is one of the Dom0s.
# For each answer, it writes a line such as "echoed 7 after 0.5" to /root/client.log.

GUEST_ADDRESS=198.51.100.2

# Takes back guest_network, and what story 48 adds to it.
NO_GUEST_NETWORK='[ ! -e /sys/class/net/guestbr ] || for link in guestbr xenbr0.20 bond0 cable dummy0; do ip link del $link; done'

guest_network() {
	guest_bridge 'a b'
	client_address a
}

guest_bridge() { # hosts
	local host
	together "$1" 0 'modprobe -a 8021q dummy && modprobe bonding max_bonds=0 &&
		ip link add link xenbr0 name xenbr0.20 mtu 1500 up type vlan id 20 &&
			ip link add guestbr address "52:54:00:00:20:0${HOSTNAME#dom0-}" up type bridge &&
			ip link set xenbr0.20 master guestbr'
	for host in $1; do [ "${rcs[$host]}" = 0 ] || fail "the guests' network on dom0-$host: ${outs[$host]}"; done
}

client_address() { # a|b
	on "$1" 'ip address add 198.51.100.1/24 dev guestbr'
	gives 0
}

# The usual domU on dom0-a, with this card and an echo service on port 7.
serving_domu() { # vif
	local host
	for host in a b; do
		dom0 "$host" 'sed -i "s,/initrd,/initrd-with-network," /etc/xen/web.cfg; cat >>/etc/xen/web.cfg' <<<"vif = [ '$1' ]"
	done
	busy_domu "until ifconfig eth0 $GUEST_ADDRESS; do sleep 1; done; nc -ll -p 7 -e cat"
	until_on a "ping -c 1 -W 1 $GUEST_ADDRESS >/dev/null" || fail "the domU does not answer"
}

# The client opens its one connection, and never another.
client_connects() {
	dom0 a "setsid -f python3 /root/echo-client $GUEST_ADDRESS </dev/null >/root/client.log 2>&1" </dev/null
	client_goes_on a
}

client_answers() { # a|b
	dom0 "$1" 'wc -l </root/client.log' </dev/null
}

# It gets further answers on that connection.
client_goes_on() { # a|b
	local answer='^[a-z]* [0-9]* after ' before
	before=$(client_answers "$1")
	until_on "$1" "grep -qv '$answer' /root/client.log || [ \$(wc -l </root/client.log) -ge $((before + 5)) ]" ||
		fail "the client gets no answer"
	quietly "$1" "grep -v '$answer' /root/client.log"
	[ -z "$out" ] || fail "the client: $out"
	say "the client has had $(client_answers "$1") answers, the longest after $(longest_stall "$1" 0) s"
}

# In seconds.
longest_stall() { # a|b, how many answers to skip
	dom0 "$1" "awk 'NR > $2 && \$4 > most { most = \$4 } END { print most + 0 }' /root/client.log" </dev/null
}
