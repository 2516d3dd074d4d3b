# The cluster's packages are reinstalled under a writing domU, the standby reboots, and the home loses its power. Only that restarts the domU
# Needs: three Dom0s, DRBD 8.4, systemd
# shellcheck shell=bash disable=SC2154
spends_the_pair
in_the_pair from_the_package
root_ssh_from b
third_runs_qnetd
two_networks
boots_by_itself a b
mirrored_domu web a b
on b 'xen-migrate setup ALL --cluster --qdevice dom0-c --install'
gives 0 'The cluster is running'
in_the_pair takes_the_printed_handlers
pair_is_whole

mkdir -p "$RUN/upkeep"
rm -f "$RUN"/upkeep/*.deb
(cd "$RUN/upkeep" && apt-get download -qq corosync corosync-qdevice pacemaker sbd) || fail "the packages cannot be downloaded"
for host in a b; do
	tar -C "$RUN" -c upkeep | dom0 $host 'tar -C /root -x' || fail "dom0-$host does not take the packages"
	# One by one first: a start of Pacemaker would hide a qdevice that has stayed stopped.
	for packages in upkeep/{corosync-qdevice,corosync,pacemaker,sbd}_'*' xen-drbd.deb 'upkeep/* xen-drbd.deb'; do
		say "--- dom0-$host reinstalls $packages"
		on $host "cd /root && dpkg -i --force-confold $packages"
		gives 0
		pair_is_whole
		writes_on a
	done
done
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
