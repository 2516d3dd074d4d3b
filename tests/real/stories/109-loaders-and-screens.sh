# A new PVH guest boots from its own disk with GRUB, or with a pygrub that is not root. A new HVM guest has no VNC, and `check` closes an old one's
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034,SC2016
spends_the_pair

has_booted() { # domU
	until_on a "grep -aq 'beat 2' /var/log/xen/console/guest-$1.log" || fail "$1 has not booted"
}

everywhere 'pkill -x watch; pkill -x tail; drbdadm down all && rm /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt &&
	wipefs -aq /dev/vdb /dev/vdc && sed -i /pam_systemd/d /etc/pam.d/common-session'
volume_groups
root_ssh_from a
for host in a b; do
	# An emulated Dom0 may miss DRBD's usual half second for a ping.
	dom0 $host 'cat >/etc/drbd.d/global_common.conf' <<<"global { usage-count no; } common { net { ping-timeout 100; } }"
done
on a 'xen-migrate setup ALL --add dom0-b --install'
gives 0
place='--on dom0-a,dom0-b --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'

say "--- GRUB runs inside the guest"
dom0 a 'cat >/root/grub.cfg' <<-'END'
	linux /boot/vmlinuz console=hvc0 quiet mitigations=off norandmaps loglevel=1
	initrd /boot/initrd
	boot
END
on a 'cd /root && cp domu/boot.img grub.raw && printf "cd /boot/grub\nrm menu.lst\nwrite grub.cfg grub.cfg\n" | debugfs -w grub.raw &&
	qemu-img convert -O qcow2 grub.raw grub.qcow2'
gives 0
on a "xen-migrate create inside --image /root/grub.qcow2 --type pvh --memory 160M $place && cat /etc/xen/drbd-auto/inside.cfg"
gives 0 'inside is now running' grub-i386-xen_pvh.bin
has_booted inside
on a 'xl destroy inside'

say "--- without that package, pygrub gives up root's rights"
on b 'rm -r /usr/lib/grub-xen'
on a "xen-migrate create outside --image /root/domu/boot.img --type pvh --memory 104M $place && cat /etc/xen/drbd-auto/outside.cfg"
gives 0 'outside is now running' runas=
has_booted outside
on a 'xen-migrate check outside; xl destroy outside'
! grep -q pygrub <<<"$out" || fail "check takes it for a pygrub with root's rights"

say "--- an HVM guest has no VNC console"
on a "truncate -s 4M /root/empty.raw && xen-migrate create screen --image /root/empty.raw --memory 64M $place && ! ss -ltn | grep :59"
gives 0 'screen is now running'

say "--- one of 0.10.0 has, until the advice of check is followed"
on a 'sed -i /^vnc/d /etc/xen/drbd-auto/screen.cfg && xen-migrate restart screen --force --yes && ss -ltn | grep :5900'
gives 0
on a 'xen-migrate check screen'
fix=$(grep -o 'xen-migrate edit .*' <<<"$out") || fail "check has not named the console"
on a "$fix && xen-migrate check screen"
grep -q 'until it is restarted' <<<"$out" || fail "check has forgotten the running domain"
on a 'xen-migrate restart screen --force --yes && ! ss -ltn | grep :59'
gives 0
