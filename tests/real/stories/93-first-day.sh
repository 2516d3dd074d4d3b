# The commands of First migration lead to a migrated guest. Then the cluster is set up, and the burn-in passes
# Needs: BMCs
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
REAL_PATIENCE=600
page=first-migration.md
drbd_network=198.51.100

say "--- the hosts lose what the page makes"
everywhere 'pkill -x watch; pkill -x tail; drbdadm down all && wipefs -aq /dev/vdb /dev/vdc &&
	rm /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt /root/.ssh/xen-migrate-* /etc/dpkg/dpkg.cfg.d/99mmdebstrap &&
	sed -i /pam_systemd/d /etc/pam.d/common-session && sed -i /dom0-/d /etc/hosts'
# The images have the page's other packages, and no boot loader: tests/package/first-day tries those blocks.
from_the_package
# DRBD's files are as drbd-utils ship them.
everywhere 'xen-drbd restore-block-drbd && systemctl disable drbd && systemctl enable xendomains && sed -i /disable_sendpage/d /etc/modprobe.d/*.conf &&
	printf "global {\n\tusage-count no;\n}\ncommon {\n\tnet {\n\t}\n}\n" >/etc/drbd.d/global_common.conf'
download_for a ifupdown ifupdown cpio
for host in a b; do send_folder $host ifupdown; done
# eth1 is the page's first card, and a VLAN on it the second. The burn-in's guest reaches this machine through eth0.
# shellcheck disable=SC2016
everywhere 'dpkg -i /srv/ifupdown/*.deb && ln -s /root/domu/vmlinuz /boot/vmlinuz-$(uname -r) &&
	sed -i -e "/^ip link add xenbr0/,/^ip link set xenbr0 up/d; s/dev eth0/dev guestbr/" \
		-e "/^ip link set lo up/a ip link add guestbr address $(cat /sys/class/net/eth0/address) up type bridge; ip link set eth0 master guestbr; ip addr flush eth0" \
		-e "/^exit 0/i ip link set eth1 mtu 9000 up; ip link add link eth1 name eno2 type vlan id 20" /usr/local/sbin/identity &&
	ip link del xenbr0 && identity'
everywhere "rm /etc/lvm/lvmlocal.conf && $START_STORAGE"

say "--- both hosts are prepared"
for host in a b; do
	block_of $page bridge_ports | sed "s/eno1/eth1/; s,1/24,$(number_of $host)/24," | dom0 $host 'cat >>/etc/network/interfaces'
	block_of $page '192.0.2.2 dom0-beta' | dom0 $host 'cat >>/etc/hosts'
done
everywhere "set -e; $(block_of $page vgcreate | sed s/sdb/vdb/g)"
for host in a b; do
	types_block $host $page ssh-keygen
	dom0 "$(other $host)" 'cat >>/root/.ssh/authorized_keys' <<<"${out##*$'\n'}"
done
# In place of the reboot. The burn-in has several.
everywhere 'ifup -a && modprobe -r drbd && systemctl start xen-drbd-auto && sync'

say "--- a guest migrates"
# Story 76 installs the page's Debian, which takes an hour here.
on a 'lvcreate --yes --size 16M --name web-plain vg0 && dd if=/root/domu/boot.img of=/dev/vg0/web-plain bs=1M conv=fsync'
gives 0
block_of $page pygrub | sed 's/= 512/= 192/' | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
types_block a $page 'setup ALL'
out=$(tr -s ' \n' ' ' <<<"$out")
gives 0 'done: replace /etc/xen/scripts/block-drbd' 'done: start DRBD at boot' 'done: set disable_sendpage=1'
# An emulated Dom0 may miss DRBD's usual half second for a ping.
everywhere 'sed -i "s/net {/& ping-timeout 100;/" /etc/drbd.d/global_common.conf && grep -qx Y /sys/module/drbd/parameters/disable_sendpage'
for words in 'disk add' 'init --write' 'check --sync' 'migrate web'; do types_block a $page "$words"; done
gives 0 'web is now running on dom0-b' 'web is now running on dom0-a'

say "--- the cluster is set up, and the guest removed"
rm -f "$RUN"/?.switched-off "$RUN"/?.unplugged
bmcs_up
on a 'xen-migrate setup ALL --cluster --install'
gives 0 'The cluster is running'
has_the_handlers
on a 'xen-migrate stop web && sed -i /^web/d /etc/xen/migrate-tab.txt && rm /etc/xen/drbd-auto/web.cfg &&
	xen-migrate forget web && xen-migrate disk remove web --yes'
gives 0

say "--- the burn-in"
# QEMU ends when its Dom0 reboots.
boots_whatever_has_power() { # host
	while sleep 1; do
		alive "$1" || [ -e "$RUN/$1.switched-off" ] || [ -e "$RUN/$1.unplugged" ] || "$here/up" "$1"
	done
}
firmware=()
for host in a b; do
	boots_whatever_has_power $host 9>&- &
	firmware+=($!)
done
trap 'kill "${bmc_pids[@]}" "${firmware[@]}"' EXIT

dom0 a 'cat /usr/share/doc/xen-drbd/examples/burn-in' </dev/null >"$RUN/burn-in"
read -r -a command < <(block_of $page 'python3 burn-in' | tail -n 1)
(cd "$RUN" && "${command[@]}" --dir "$logs/burn-in" --ssh "$here/burn-in-helper ssh" --act "$here/burn-in-helper" \
	--listen "127.0.0.1:$((20000 + RANDOM % 12000))" --bridge guestbr --guest-address 10.0.2.50/24 --memory 192 --rounds "$REAL_ROUNDS" 9>&-) ||
	fail "the burn-in exits with $?"
cat "$logs/burn-in/report.md"
everywhere '! lvs | grep burnin && ! xl list burnin && [ ! -e /var/lib/xen-drbd-burn-in ]'
