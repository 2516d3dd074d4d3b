# shellcheck shell=bash
# More words for stories: a domU with a network card, and its client. Sourced after story.sh.
#
# The guests' network is a VLAN on the link between the Dom0s. Its bridge is guestbr, and the client is dom0-a.

GUEST_ADDRESS=198.51.100.2

guest_network() {
	local host
	together 'a b' 0 'modprobe -a 8021q dummy && modprobe bonding max_bonds=0 &&
		for link in guestbr xenbr0.20 bond0 cable dummy0; do ip link del $link 2>/dev/null; done
		ip link add link xenbr0 name xenbr0.20 mtu 1500 up type vlan id 20 &&
			ip link add guestbr address "52:54:00:00:20:0${HOSTNAME#dom0-}" up type bridge &&
			ip link set xenbr0.20 master guestbr'
	for host in a b; do [ "${rcs[$host]}" = 0 ] || fail "the guests' network on dom0-$host: ${outs[$host]}"; done
	on a 'ip address add 198.51.100.1/24 dev guestbr'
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
	client_goes_on
}

# It gets further answers on that connection.
client_goes_on() {
	local before
	before=$(dom0 a 'wc -l </root/client.log' </dev/null)
	until_on a "grep -qv '^echoed' /root/client.log || [ \$(wc -l </root/client.log) -ge $((before + 5)) ]" ||
		fail "the client gets no answer"
	quietly a "grep -v '^echoed' /root/client.log"
	[ -z "$out" ] || fail "the client: $out"
	quietly a "awk '\$4 > most { most = \$4 } END { print NR, \"answers, the longest after\", most, \"s\" }' /root/client.log"
	say "the client has had $out"
}
