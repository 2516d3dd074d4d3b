# shellcheck shell=bash
# More words for stories: other guests and hosts than the usual ones. Sourced after story.sh.

ISO=/srv/counter.iso

has_iso() { # a|b…
	together "$*" 0 "cp /root/domu/counter.iso $ISO"
}

# An HVM domU that boots from $ISO (guest/counter.s), with an empty second CD drive and a network card on the default bridge.
# With less than 64 MiB, or less shadow memory, Xen sometimes fails to restore it.
hvm_config() { # MiB
	local host
	for host in a b; do
		dom0 "$host" "cat >/etc/xen/$domu.cfg" <<-END
			name   = "$domu"
			type   = "hvm"
			memory = $1
			shadow_memory = 8
			vga    = "none"
			vnc    = 0
			boot   = "d"
			disk   = [ 'drbd:$resources,hda,w', 'file:$ISO,hdc:cdrom,r', ',hdd:cdrom,r' ]
			vif    = [ 'mac=00:16:3e:00:00:01' ]
			serial = "chardev:log"
			device_model_args = [ "-chardev", "file,id=log,append=on,path=/var/log/xen/console/guest-$domu.log" ]
		END
	done
	# No driver of the guest ever connects them.
	disk_state=1
}

# The usual domU, but pygrub finds its kernel on r1. It counts on r0.
pygrub_config() {
	local host
	quietly a 'drbdadm primary r1 && dd if=/root/domu/boot.img of=/dev/drbd1 bs=1M conv=fsync && udevadm settle && drbdadm secondary r1'
	[ "$rc" = 0 ] || fail "the boot disk: $out"
	for host in a b; do
		dom0 "$host" "cat >/etc/xen/$domu.cfg" <<-END
			name   = "$domu"
			type   = "pvh"
			bootloader = "pygrub"
			memory = 104
			disk   = [ 'drbd:r1,xvdb,w', 'drbd:r0,xvda,w' ]
			vif    = [ 'mac=00:16:3e:00:00:01,bridge=xenbr0' ]
		END
	done
}

# xen-drbd-auto starts it on dom0-a from the config that is there.
auto_starts() {
	on a "cp /etc/xen/$domu.cfg /etc/xen/drbd-auto/ && xen-drbd-auto start"
	gives 0 "$domu: started"
	born=yes
	counts_on a
}

# A command on dom0-a moves the domU, and leaves nothing to recover.
moves_to() { # a|b command
	local begin=$EPOCHREALTIME
	on a "$2"
	gives 0
	echo "migration $(since "$begin")" >>"$figures"
	! grep -E 'recover|MANUAL|Cleanup|not connected' <<<"$out" || fail "it reports a problem"
	expect_runs_on "$1"
	options
	primaries_are "$by_file"
	guard_is_gone
	if [ "$1" = a ]; then
		record_is a none
		record_is b none
	else
		record_is a "away dom0-b"
	fi
	beats_go_on "$1"
}

# Root may log in from each Dom0 to the other. rest (pair.sh) puts /root/.ssh back.
root_ssh() {
	local host
	together 'a b' 0 'cp -a /root/.ssh /root/.ssh.usual && ssh-keygen -q -t ed25519 -N "" -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub'
	for host in a b; do
		[ "${rcs[$host]}" = 0 ] || fail "root's key on dom0-$host: ${outs[$host]}"
		dom0 "$(other "$host")" 'cat >>/root/.ssh/authorized_keys' <<<"${outs[$host]}"
	done
}

# It is booted anew, and DRBD connects.
comes_up() { # a|b
	"$here/up" "$1" 9>&- || fail "dom0-$1 does not boot"
	watch_beats "$1"
	drbd_up || fail "DRBD does not connect"
}

# Every login there ends with all its processes, as with KillUserProcesses=yes in logind.conf.
logins_end() { # a|b
	hang_up "$1"
	on "$1" 'cd /sys/fs/cgroup/user.slice/user-0.slice && [ -d "session-$XDG_SESSION_ID.scope" ] &&
		ls -d session-*.scope | grep -vx "session-$XDG_SESSION_ID.scope" | xargs -t systemctl stop'
	gives 0
	unwatched=yes
}

# Until its next boot, it evacuates its domUs at a shutdown, with the package's files.
evacuates() { # a|b
	local units=/run/systemd/system
	sed 's,/usr/bin/,/usr/local/bin/,; s/DEADLINE=4m/DEADLINE=9m/' "$top/debian/xen-drbd-evacuate.service" |
		dom0 "$1" "cat >$units/xen-drbd-evacuate.service"
	on "$1" 'systemctl daemon-reload && systemctl start xen-drbd-evacuate'
	gives 0
}

# Leaves in $out what it printed on its console.
shuts_down() { # a|b
	local end=$((SECONDS + REAL_PATIENCE * 3))
	on "$1" 'systemctl --no-block poweroff'
	while alive "$1" && ! grep -aq 'reboot: ' "$RUN/$1.serial"; do
		[ $SECONDS -lt $end ] || fail "dom0-$1 does not shut down"
		sleep 1
	done
	"$here/down" "$1" 9>&-
	out=$(grep -aE 'sh\[[0-9]+\]:|session-' "$RUN/$1.serial")
	sed 's/^/    /' <<<"$out"
}
