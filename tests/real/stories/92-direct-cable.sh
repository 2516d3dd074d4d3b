# With the cluster and a direct cable under systemd-networkd, the standby reboots and then the home dies. Nobody types anything until rebalance
# Needs: BMCs
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
REAL_PATIENCE=600

# QEMU's cables never lose their carrier. So DRBD's card is one end of a veth pair, and this story takes the other end down.
carrier() { # host up|down
	on "$1" "ip link set cable $2"
	gives 0
}

is_replicated() {
	until_on "$1" 'grep -q "cs:Connected.*ds:UpToDate/UpToDate" /proc/drbd' || { on "$1" 'cat /proc/drbd; ip address'; fail "replication does not return"; }
}

has_given_up() { # host
	until_on "$1" 'grep -q cs:StandAlone /proc/drbd' || fail "DRBD on dom0-$1 does not give up"
	on "$1" 'ip -o address show drbd; dmesg | grep "bind before"'
	gives 0 'err = -99'
}

everywhere 'pkill -x watch; pkill -x tail; drbdadm down all && rm /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt &&
	wipefs -aq /dev/vdb /dev/vdc && sed -i /pam_systemd/d /etc/pam.d/common-session'
from_the_package
volume_groups
root_ssh_from a
bmcs_up
install_small_kernel || fail "the Dom0s do not take the small kernel"
: >"$JOURNAL"
for host in a b; do
	listen_to $host
	dom0 $host 'cat >/etc/drbd.d/global_common.conf' <<<"global { usage-count no; } common { startup { wfc-timeout 60; } disk { fencing resource-only; } net { protocol C; } }"
	printf '[Match]\nName=drbd\n\n[Network]\nAddress=198.51.100.%s/24\n' "$(number_of $host)" | dom0 $host 'cat >/etc/systemd/network/drbd.network'
done
everywhere "sed -i '/^exit 0/i ip link add drbd mtu 9000 type veth peer name cable mtu 9000; ip link set cable master xenbr0 up' /usr/local/sbin/identity &&
	identity && systemctl -q enable --now systemd-networkd"
for host in a b; do until_on $host 'ip -o address show drbd | grep -q 198.51' || fail "networkd gives dom0-$host no address"; done
boots_by_itself a b
on a 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img &&
	xen-migrate disk add web --size 8M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=198.51.100.1,dom0-b=198.51.100.2 --yes'
gives 0
small_config web drbd:web,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web && xen-migrate init --write && xen-migrate setup ALL --cluster --install'
gives 0 'The cluster is running' 'ConfigureWithoutCarrier=yes'
for host in a b; do
	dom0 $host 'cat >/etc/drbd.d/global_common.conf' <<<"global { usage-count no; } common { net { ping-timeout 100; } startup { wfc-timeout 10; } }"
done
everywhere 'drbdadm adjust all && rm '"$IDLE_TIMER"' && systemctl daemon-reload && sync'
cluster_is_ready a
writes_on a

say "--- the standby reboots"
on b 'systemd-run --on-active=2 reboot'
eventually is_off b || fail "dom0-b does not go down"
carrier a down
has_given_up a
writes_on a
carrier a up
"$here/up" b 9>&- || fail "dom0-b does not boot"
listen_to b
is_replicated a
cluster_is_ready b
until_on b "notes=\$(cibadmin --query --scope nodes) && [[ \$notes != *xen-drbd-old-data* ]] || ! sleep 5" || fail "some data still counts as old"
writes_on a

say "--- the home loses its power"
died_at=$EPOCHREALTIME
"$here/down" a 9>&- || fail "dom0-a cannot be powered off"
carrier b down
has_given_up b
eventually has_beats b 1 || { tells_of_the_cluster b; fail "web does not write on dom0-b"; }
say "from the death to the next write: $(since "$died_at") s"
on b 'xen-migrate status --fleet'
[[ $out != *'split brain'* ]] || fail "status speaks of a split brain"
volume_has_all b

say "--- it returns"
carrier b up
"$here/up" a 9>&- || fail "dom0-a does not boot"
listen_to a
is_replicated b
# An emulated Dom0 is too busy to answer in time until its cluster is up.
cluster_is_ready a
on b 'xen-migrate rebalance --yes'
gives 0
writes_on a
volume_has_all a b
came_up_on a b
ran_once
