# The cluster's packages are reinstalled and upgraded under a writing domU, the standby reboots, and the home loses its power. Only that restarts the domU
# Needs: three Dom0s, DRBD 8.4, systemd
# shellcheck shell=bash disable=SC2154
spends_the_pair
in_the_pair from_the_package
root_ssh_from b
third_runs_qnetd
installs a needrestart
cluster_packages=(corosync-qdevice corosync pacemaker sbd)
download_for a installed "${cluster_packages[@]}"
for host in a b; do send_folder $host installed; done
offers_upgrades a "${cluster_packages[@]}" libc6 libqb100
two_networks
boots_by_itself a b
mirrored_domu web a b
on b 'xen-migrate setup ALL --cluster --qdevice dom0-c --install'
gives 0 'The cluster is running'
in_the_pair has_the_handlers
pair_is_whole

for host in a b; do
	# One by one first: a start of Pacemaker would hide a qdevice that has stayed stopped.
	for packages in "${cluster_packages[@]/%/_*}" /root/xen-drbd.deb '*.deb /root/xen-drbd.deb'; do
		say "--- dom0-$host reinstalls $packages"
		on $host "cd /srv/installed && dpkg -i $packages"
		gives 0
		pair_is_whole
		writes_on a
	done
done

say "--- the home gets new libraries, and needrestart leaves the cluster alone"
daemons="systemctl show -p MainPID ${cluster_packages[*]}"
on a "$daemons >/run/daemons"
types_apt a 'install libc6 libqb100'
gives 0 'Service restarts being deferred'
on a "$daemons | cmp - /run/daemons"
gives 0

say "--- the home upgrades all the rest"
types_apt a upgrade
gives 0 'Setting up corosync-qdevice' 'Setting up pacemaker' 'Setting up sbd' 'Setting up xen-drbd'
pair_is_whole
writes_on a
came_up_on a

say "--- the standby reboots"
quietly b 'cat /proc/sys/kernel/random/boot_id'
first_boot=$out
on b 'systemd-run --on-active=2 reboot'
has_rebooted() {
	alive b || "$here/up" b 9>&- || fail "dom0-b does not boot"
	dom0 b "! grep -q $first_boot /proc/sys/kernel/random/boot_id" </dev/null
}
eventually has_rebooted || fail "dom0-b does not come back"
listen_to b
pair_is_whole
writes_on a
came_up_on a

say "--- the home loses its power"
outlives b a
came_up_on a b
nobody_at_work
