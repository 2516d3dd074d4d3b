# shellcheck shell=bash
# More words for stories: the domUs share r0, which is Primary on both Dom0s for good. Sourced after story.sh.

# While it is there, rest (pair.sh) has a shared resource to take apart.
SHARED_MARK=$RUN/shared
# The Dom0s whose replica must hold every beat of a domU, unless both.
declare -A written_on
# What the kernel of each said of r0 when it had been set up.
declare -A shared_was
SHARED_STATE='drbdsetup show r0 && dmesg | grep -c "drbd0: .*role( "'

volume_of() { # domU
	case $shared in
	lvm) echo "/dev/guests/$1" ;;
	ocfs2) echo "/srv/guests/$1.img" ;;
	esac
}

# A command that must succeed on both.
on_both() { # command
	together 'a b' 0 "$1"
	told_together 'a b' "$1"
	[ "${rcs[a]}${rcs[b]}" = 00 ] || fail "exit ${rcs[a]} on dom0-a and ${rcs[b]} on dom0-b"
}

# Each domU of the story gets an empty volume or image on r0, and its config on both Dom0s. `new_domu a shared` starts it.
shares_r0() { # lvm|ocfs2
	local name host
	shared=$1
	: >"$SHARED_MARK"
	file_says yes
	for host in a b; do
		on "$host" 'drbdadm primary r0'
		gives 0
	done
	case $shared in
	lvm) volume_group_on /dev/drbd0 ;;
	ocfs2) ocfs2_on /dev/drbd0 ;;
	esac
	for name in $domus; do
		disks_of[$name]=r0
		on a "dd if=/dev/zero of=$(volume_of "$name") bs=1M count=4 conv=fsync status=none"
		gives 0
	done
	each shared_config
	on_both "$SHARED_STATE"
	for host in a b; do shared_was[$host]=${outs[$host]}; done
}

shared_config() {
	case $shared in
	lvm) config "phy:$(volume_of "$domu"),xvda,w" ;;
	ocfs2) config "file:$(volume_of "$domu"),xvda,w" ;;
	esac
}

# Plain LVM, without a lock manager: only dom0-a changes the group.
volume_group_on() { # device
	on a "vgcreate -y guests $1 && for name in $domus; do lvcreate -y -L 4M -n \$name guests || exit 1; done"
	gives 0
	on b 'vgchange -ay guests'
	gives 0
}

# A Dom0 that OCFS2 takes for dead resets itself, so its timeouts are long here.
ocfs2_on() { # device
	on_both 'modprobe -a configfs ocfs2 ocfs2_stack_o2cb ocfs2_dlmfs && mkdir -p /dlm /srv/guests &&
		{ mountpoint -q /sys/kernel/config || mount -t configfs configfs /sys/kernel/config; } &&
		{ mountpoint -q /dlm || mount -t ocfs2_dlmfs ocfs2_dlmfs /dlm; } &&
		echo o2cb >/sys/fs/ocfs2/cluster_stack && o2cb register-cluster pair && cd /sys/kernel/config/cluster/pair &&
		echo 300000 >idle_timeout_ms && echo 151 >heartbeat/dead_threshold'
	on a "mkfs.ocfs2 -q -b 4K -C 4K -N 2 -J size=4M --nodiscard $1"
	gives 0
	on a "mount -t ocfs2 $1 /srv/guests"
	gives 0
	on b "mount -t ocfs2 $1 /srv/guests"
	gives 0
}

# r0 has the options that it was set up with, and has not changed its role since, not even for a moment.
shared_as_ever() {
	local host
	together 'a b' 0 "$SHARED_STATE"
	for host in a b; do
		[ "${outs[$host]}" = "${shared_was[$host]}" ] ||
			fail "the options of r0 on dom0-$host, or its number of role changes: $(diff <(echo "${shared_was[$host]}") <(echo "${outs[$host]}"))"
	done
	say "r0 has its options and its roles as ever, on both"
}

# dom0-a has no table, and init makes one with every domU of the story.
init_lists_them() {
	local name
	on a 'rm /etc/xen/migrate-tab.txt && xen-migrate init --write'
	gives 0
	for name in $domus; do
		on a "grep -E '^${name}[[:space:]]+dom0-b' /etc/xen/migrate-tab.txt"
		gives 0
	done
}

# A command on dom0-a moves the domU, and leaves r0 alone. On the way there, that is also looked at in the middle.
moves_on_shared_to() { # a|b command
	tool_starts a "$2"
	if [ "$1" = b ]; then
		mid_transfer a
		shared_as_ever
	fi
	tool_ends
	gives 0
	expect_runs_on "$1"
	shared_as_ever
	if [ "$1" = a ]; then
		record_is a none
		record_is b none
	else
		record_is a "away dom0-b"
		record_is b "visiting dom0-a"
	fi
	beats_go_on "$1"
}

# The link is cut and mended. Both were Primary meanwhile, so DRBD does not join them again.
splits_brain() {
	link a down
	on a 'ip link set eth1 up'
	gives 0
	together 'a b' 0 "for _ in \$(seq $REAL_PATIENCE); do grep -q '^ 1: cs:Connected' /proc/drbd && exit 0; sleep 1; done; exit 1"
	[ "${rcs[a]}${rcs[b]}" = 00 ] || fail "the link does not come back"
	for _ in $(seq "$REAL_PATIENCE"); do
		together 'a b' 0 'drbdadm cstate r0'
		[[ ${outs[a]}${outs[b]} != *StandAlone* ]] || break
		sleep 1
	done
	told_together 'a b' 'drbdadm cstate r0'
	[[ ${outs[a]}${outs[b]} == *StandAlone* ]] || fail "DRBD has found no split brain"
}

# The end of judge_one (story.sh): the domU's volume, as each Dom0 reads it from its own replica.
judge_volume() { # last beat
	local host hosts=${written_on[$domu]:-a b}
	together "$hosts" 0 "sync; echo 1 >/proc/sys/vm/drop_caches; /root/disk $(volume_of "$domu") $1"
	for host in $hosts; do
		[ "${rcs[$host]}" = 0 ] || fail "LOST: $(volume_of "$domu") as dom0-$host has it: ${outs[$host]}"
	done
	say "$domu counted to $1: each number once, none left out, and each in $(volume_of "$domu") on: $hosts"
}

# Nothing lies on r0 any more, and it is Secondary on both. After a split brain, dom0-b gives up its side.
unshare_r0() {
	together 'a b' 0 'xen-drbd-auto stop; ip link set eth1 up
		for d in $(xl list | awk "NR>2{print \$2}"); do xl destroy "$d"; done
		if mountpoint -q /srv/guests; then umount /srv/guests || exit 1; fi
		if [ -d /sys/kernel/config/cluster/pair ]; then o2cb unregister-cluster pair; fi
		if [ -d /dev/guests ]; then vgchange -an guests || exit 1; fi
		grep -qs "^ 0: .* ro:Primary" /proc/drbd || exit 0
		udevadm settle; drbdadm secondary r0 || exit 1
		grep -q "^ 0: cs:Connected" /proc/drbd && exit 0
		drbdadm disconnect r0
		if [ $HOSTNAME = dom0-b ]; then drbdadm connect --discard-my-data r0; else drbdadm connect r0; fi'
	[ "${rcs[a]}${rcs[b]}" = 00 ] || { say "r0 is still shared: ${outs[a]} ${outs[b]}"; return 1; }
	drbd_up || return 1
	quietly a 'drbdadm primary r0 && dd if=/dev/zero of=/dev/drbd0 bs=1M count=1 conv=fsync && udevadm settle && drbdadm secondary r0'
	[ "$rc" = 0 ] || { say "dom0-a: $out"; return 1; }
	rm "$SHARED_MARK"
}
