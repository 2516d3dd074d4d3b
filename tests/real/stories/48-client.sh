# A client keeps its TCP connection through migrate and reverse, and the domU does not move to a bridge without an uplink
# shellcheck shell=bash disable=SC2154
# Otherwise status reports that nothing starts DRBD at boot. It comes before the first list is sent: while systemd reloads, a login
# to an emulated Dom0 takes longer than the timer waits.
boots_by_itself a b
guest_network
serving_domu 'bridge=guestbr,vifname=webport'
client_connects
quietly a 'xl network-list web | awk "NR == 2 { print \$3 }"'
mac=$out
on a 'xen-migrate check'
gives 0 "Add mac=$mac"

say "--- the target's bridge has only a dummy"
on b 'ip link set xenbr0.20 nomaster && ip link add dummy0 up master guestbr type dummy && sleep 2 && cat /sys/class/net/guestbr/operstate'
gives 0 up
on a 'xen-migrate migrate web'
gives 3 "bridge guestbr has no network card on dom0-b"

say "--- a bond that does not watch its links has lost its cable"
on b 'ip link add bond0 up master guestbr type bond miimon 0 && ip link add cable type veth peer name switch &&
	ip link set cable master bond0 && sleep 2 && cat /sys/class/net/bond0/operstate'
gives 0 up
on a 'xen-migrate migrate web'
gives 3 "the uplink of guestbr is down on dom0-b"
on b 'ip link set switch up && sleep 2'
on a 'xen-migrate migrate web --dry-run'
gives 0

say "--- STP and a smaller MTU"
on b 'ip link del bond0 && ip link set xenbr0.20 master guestbr && ip link set guestbr mtu 1400 type bridge stp_state 1'
gives 0
on a 'xen-migrate migrate web --dry-run'
gives 0 "offline for 30 s" "its MTU is 1400"
on b 'ip link set guestbr mtu 1500 type bridge stp_state 0 && ip link set xenbr0.20 nomaster && ip link set xenbr0.20 master guestbr'
gives 0

say "--- there and back"
moves_to b 'xen-migrate migrate web'
client_goes_on a
moves_to a 'xen-migrate reverse web'
client_goes_on a

say "--- the domU loses its uplink; its own port is none"
on a 'xen-migrate status --fleet --exit-code'
gives 0
on a 'pkill -f /root/echo-clien[t]; ip link set xenbr0.20 down; xen-migrate status --exit-code'
gives 1 "the uplink of guestbr is down on dom0-a"
on a 'ip link set xenbr0.20 nomaster; xen-migrate status --fleet --exit-code'
gives 1 "bridge guestbr has no network card on dom0-a"
