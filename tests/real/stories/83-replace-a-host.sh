# The home dies, and returns as an empty machine. The survivor reboots beside it, four commands take it back, and it outlives the survivor
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
# The boot may start the domU before listen_to could ask Xen for its words.
export REAL_XEN_OPTIONS=guest_loglvl=all

# What the manual asks of a new host: the package, a volume group, DRBD's common section, and the guests' kernels.
prepare_hosts() {
	local host
	everywhere 'pkill -x watch; pkill -x tail; drbdadm down all;
		rm -f /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt && wipefs -aq /dev/vdb /dev/vdc'
	from_the_package
	volume_groups
	install_small_kernel || fail "the small domU cannot be built"
	for host in $REAL_HOSTS; do
		# An emulated Dom0 may miss DRBD's usual half second for a ping.
		block_of first-migration.md usage-count | sed 's/protocol C;/& ping-int 2; ping-timeout 30; connect-int 3;/' |
			dom0 "$host" 'cat >/etc/drbd.d/global_common.conf'
		listen_to "$host"
	done
}

dies() { # host survivor
	everywhere sync
	power_fails "$1"
	until_on "$2" '! grep -q cs:Connected /proc/drbd' || fail "dom0-$2 does not notice the death"
	on "$2" "xen-migrate failover dom0-$1 --reason burnt --yes"
	gives 0 "web is now running on dom0-$2"
	runs_only_on "$2"
}

: >"$JOURNAL"
prepare_hosts
root_ssh_from b
on b 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img &&
	xen-migrate disk add web --size 4M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes &&
	xen-migrate setup ALL --install'
gives 0 'Every host is connected to every other.'
small_config web drbd:web,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web && xen-migrate init --write'
gives 0
writes_on a

say "--- the home dies"
dies a b

say "--- it returns with an empty system, blank disks and a new host key"
# The image has the old host key, which the survivor must not get to see.
on b 'ip link set eth1 down'
gives 0
"$here/up" --fresh a 9>&- || fail "the new machine does not boot"
spends_the_pair
install_program a || fail "the program cannot be put onto the new machine"
REAL_HOSTS=a prepare_hosts
on a "rm /etc/ssh/ssh_host_* && ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key && systemctl restart ssh"
gives 0
dom0 b 'cat /root/.ssh/id_ed25519.pub' </dev/null | dom0 a 'cat >>/root/.ssh/authorized_keys'
on b 'ip link set eth1 up'
gives 0
until_on b ': 2>/dev/null </dev/tcp/192.0.2.1/22' || fail "dom0-b does not reach the new machine"
on b 'xen-migrate status --fleet'

say "--- the survivor reboots, and starts the domU by itself"
everywhere sync
power_fails b
boots_with_volumes b
runs_only_on b

say "--- the four commands"
on b 'xen-migrate setup ALL --install'
gives 4 "ssh-keygen -f /root/.ssh/known_hosts -R 'dom0-a'"
on b 'ssh-keygen -R dom0-a && ssh -o StrictHostKeyChecking=accept-new dom0-a true'
gives 0
on b 'xen-migrate setup ALL --install'
gives 0 'Every host is connected to every other.'
on b 'xen-migrate disk rebuild ALL --on dom0-a --yes'
gives 0 'web is UpToDate on dom0-a, dom0-b'
on b 'xen-migrate rebalance --yes'
gives 0 'web is now running on dom0-a'
runs_only_on a
on a 'grep ^web /etc/xen/migrate-tab.txt && ls /etc/xen/drbd-auto/web.cfg && xen-migrate status --fleet'
gives 0 'web running dom0-a dom0-a ok'

say "--- the former survivor dies with the domU"
on a 'xen-migrate migrate web'
gives 0
runs_only_on b
dies b a
volume_has_all a
came_up_on a b b a
ran_once
