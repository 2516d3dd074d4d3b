# shellcheck shell=bash
# The pair: from nothing to two Dom0s with the program on them, and back to rest before each story.

# Takes back what a story did after root_ssh (guests.sh).
USUAL_KEYS='if [ -d /root/.ssh.usual ]; then rm -rf /root/.ssh; mv /root/.ssh.usual /root/.ssh; fi'

# Takes back old_script and timed_script (hotplug.sh).
USUAL_SCRIPT='if [ -e /etc/xen/scripts/block-drbd.timed ]; then mv /etc/xen/scripts/block-drbd.timed /etc/xen/scripts/block-drbd; fi
	[ -e /etc/xen/scripts/block-drbd.before-xen-drbd ] || xen-drbd replace-block-drbd'

# The option of `up` for a Dom0 in the story that is played next. It has no dom0_mem if the story has the line `# Autoballoons: dom0-b`.
memory_option() { # a|b
	if grep -qx "# Autoballoons: dom0-$1" "$file"; then echo --autoballoon; fi
}

has_wanted_memory() { # a|b
	local option=--autoballoon
	if grep -q dom0_mem= "/proc/$(cat "$RUN/$1.pid")/cmdline"; then option=; fi
	[ "$option" = "$(memory_option "$1")" ]
}

# Boots the Dom0s that are off, at the same time.
power_on() { # [--fresh]
	local host option pid pids=() code=0
	for host in $REAL_HOSTS; do
		! alive "$host" || continue
		option=$(memory_option "$host")
		"$here/up" "$@" ${option:+"$option"} "$host" 9>&- &
		pids+=($!)
	done
	for pid in "${pids[@]}"; do wait "$pid" || code=1; done
	return $code
}

# The Dom0s were made for as many as this story needs.
has_wanted_hosts() { [ "$(cat "$RUN/hosts" 2>/dev/null)" = "$(kind_of_hosts)" ]; }

# The next story gets new Dom0s, because this one changes what `rest` cannot take back.
spends_the_pair() { rm -f "$RUN/hosts"; }

# Boots what is off and puts everything on it. Ends with 77 where the program does not run there.
start_pair() { # [--fresh]
	local host fresh=$1
	has_wanted_hosts || fresh=--fresh
	if [ -n "$fresh" ]; then "$here/down" 9>&-; fi
	# What is off lost its power in the middle of something, at the end of the last run.
	any_alive || fresh=--fresh
	power_on ${fresh:+"$fresh"} || return 1
	if has_small_domus; then
		equip_three
		return
	fi
	together 'a b' 0 "$USUAL_KEYS"
	for host in a b; do install_program "$host" || return $?; done
	for host in a b; do make_key "$host" "$(other "$host")" || return 1; done
	if [ -n "$fresh" ]; then rm -f "$SHARED_MARK"; fi
	if [ -e "$SHARED_MARK" ]; then unshare_r0 || return 1; fi
	drbd_up || return 1
	for host in a b; do watch_beats "$host"; done
}

IDLE_TIMER=/etc/systemd/system/xen-drbd-sync.service.d/idle.conf

install_program() { # a|b
	# A run that ended in the middle of the packages' story has left one.
	dom0 "$1" 'if [ -e /usr/bin/xen-drbd ]; then dpkg -P xen-drbd; fi' </dev/null || return 1
	dom0 "$1" 'mkdir -p /root/checkout/target/release && cat >/root/checkout/target/release/xen-drbd && chmod 755 /root/checkout/target/release/xen-drbd' <"$binary" || return 1
	dom0 "$1" 'cat >/root/checkout/symlinks.sh' <"$top/symlinks.sh" || return 1
	# The stories decide when a sync happens. The timer does its work only where they have started xen-drbd-auto.service.
	# Otherwise it begins anew, so that its first run is always still to come, and is no alarm.
	printf '[Service]\nExecCondition=/bin/sh -c "%s"\n' \
		'systemctl -q is-active xen-drbd-auto || { sleep 50; systemctl restart --no-block xen-drbd-sync.timer; exit 1; }' |
		dom0 "$1" "mkdir -p ${IDLE_TIMER%/*} && cat >$IDLE_TIMER" || return 1
	on "$1" 'sh /root/checkout/symlinks.sh && xen-drbd replace-block-drbd'
	[ "$rc" = 0 ] || return 1
	keys_name "$1" /usr/local
	on "$1" 'xen-migrate --version'
	if [ "$rc" != 0 ]; then
		complain "cannot run: the program does not start on dom0-$1 (${out##*$'\n'}); XEN_DRBD_BINARY=FILE names one that was built for it"
		return 77
	fi
}

# The operator carries the line over by hand, as the program says: between the Dom0s there is no other ssh.
make_key() { # host peer
	local line
	on "$1" "xen-migrate setup dom0-$2"
	[ "$rc" != 0 ] || return 0
	line=$(grep '^from="' <<<"$out")
	[ -n "$line" ] || { say "setup shows no line for authorized_keys"; return 1; }
	dom0 "$2" 'cat >>/root/.ssh/authorized_keys' <<<"$line"
}

# The operator changes from symlinks.sh to the packages, or back: the peers' keys name the other executable.
keys_name() { # a|b prefix
	quietly "$1" "sed -i 's,command=\"/[^ ]*/bin/,command=\"$2/bin/,' /root/.ssh/authorized_keys"
	[ "$rc" = 0 ] || fail "the keys on dom0-$1: $out"
}

# A story about packages that ended in its middle has left another program there, or none.
program_as_ever() {
	local host
	together 'a b' 0 '[ -e /usr/local/bin/xen-drbd ] && [ ! -e /usr/bin/xen-drbd ]'
	[ "${rcs[a]}${rcs[b]}" != 00 ] || return 0
	for host in a b; do
		install_program "$host" || return 1
	done
}

# Every resource Connected, Secondary/Secondary and UpToDate on both. Its meta data is made at first.
drbd_up() {
	local host r pids=()
	for host in a b; do
		dom0 "$host" 'for r in r0 r1; do
			if drbdadm role $r 2>/dev/null | grep -qv Unconfigured; then continue; fi
			drbdadm dstate $r >/dev/null 2>&1 || drbdadm create-md --force $r >/dev/null 2>&1
			drbdadm up $r
		done' </dev/null &
		pids+=($!)
	done
	wait "${pids[@]}"
	for r in r0 r1; do
		until_on a "drbdadm cstate $r | grep -qE '^(Connected|Sync)'" || return 1
		# Never written on either: they are declared equal instead of being copied.
		on a "if [ \"\$(drbdadm dstate $r)\" = Inconsistent/Inconsistent ]; then drbdadm new-current-uuid --clear-bitmap $r; fi"
		until_on a "[ \"\$(drbdadm cstate $r) \$(drbdadm dstate $r)\" = 'Connected UpToDate/UpToDate' ]" || return 1
	done
}

watch_beats() { # a|b
	dom0 "$1" 'pkill -x watch; pkill -x tail; rm -f /root/beats /root/roles; : >/root/beats; : >/root/roles
		setsid /root/watch </dev/null >/dev/null 2>&1 &' </dev/null
}

# Before each story: whatever the last one left is gone. A Dom0 that cannot be brought to rest is booted anew, from nothing.
at_rest() {
	born=
	domus=web
	disks_of[web]=r0
	about web
	lives=1
	has_wanted_hosts || start_pair --fresh || return 1
	if rest; then return 0; fi
	say "the pair does not come to rest; it is made anew"
	start_pair --fresh && rest
}

rest() {
	local host
	if has_small_domus; then
		rest_three
		return
	fi
	for host in a b; do
		if alive "$host" && ! has_wanted_memory "$host"; then loses_power "$host"; fi
	done
	power_on || return 1
	if [ -e "$SHARED_MARK" ]; then unshare_r0 || return 1; fi
	# Both at the same time, with one call each: the pair that a judge leaves is at rest after this. The program is found by its words, for the
	# kernel may have another name for it.
	together 'a b' 0 '{
			pkill -9 -f "^([^ ]*/)?(xen-migrate|xen-drbd-auto|xen-drbd|migrate2)( |\$)"; pkill -9 -f "^/usr/lib/xen-[0-9.]*/bin/xl .*migrate "
			'"$NO_CLUSTER"'
			ip link set eth1 up; tc qdisc del dev xenbr0 root
			'"$NO_GUEST_NETWORK"'
			rm -rf /run/xen-drbd-auto /etc/xen/drbd-auto/* /run/pump /run/pump.cut /root/tool.* /etc/xen/migrate-status.txt /var/lib/xen-migrate /etc/xen/migrate-tab.txt /etc/xen/*.cfg
			for _ in $(seq 10); do
				left=$(xl list | awk "NR>2{print \$2}")
				[ -n "$left" ] || break
				for d in $left; do timeout 120 xl destroy "$d"; done
				sleep 1
			done
			rm -f /var/log/xen/console/guest-* /srv/*.iso /etc/xen/auto/*
			'"$USUAL_SCRIPT"'
			'"$USUAL_KEYS"'
			sed -i "s/allow-two-primaries.*/allow-two-primaries no;/; /fencing/d; s/192.0.2.3:/192.0.2.2:/" /etc/drbd.d/r[01].res
			for r in r0 r1; do drbdadm secondary $r; drbdadm adjust $r; done
			# Started by a boot it counts as active until it is stopped, also when it has long ended.
			systemctl stop xen-drbd-auto.service xen-drbd-sync.service
			rm -f /run/xen-migrate/sync-timer
			# This reloads systemd several times, which takes most of a minute here.
			if compgen -G "/etc/rc2.d/S*drbd*" || ls /etc/systemd/system/*.wants | grep -xE "(drbd|xen-drbd-auto).service"; then
				systemctl -q disable drbd.service xen-drbd-auto.service
				systemctl -q enable --now /usr/local/lib/systemd/system/xen-drbd-sync.timer
			fi
		} >/dev/null 2>&1
		xl list | tail -n +3'
	for host in a b; do
		[ "${rcs[$host]}" = 0 ] && [ -z "${outs[$host]}" ] || { say "dom0-$host still has: ${outs[$host]}"; return 1; }
	done
	program_as_ever || return 1
	local resting='[ "$(grep -c "^ [01]: cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate" /proc/drbd)" = 2 ]'
	if ! dom0 a "$resting" </dev/null; then
		drbd_up || return 1
		for host in a b; do
			quietly "$host" 'for r in r0 r1; do for _ in $(seq 30); do drbdadm secondary $r && break; sleep 1; done && drbdadm adjust $r || exit 1; done'
			[ "$rc" = 0 ] || { say "dom0-$host: $out"; return 1; }
		done
		until_on a "$resting" || return 1
	fi
	# Empty disks, as far as the last domU had counted.
	quietly a 'for i in 0 1; do
			drbdadm primary r$i && n=$(dd if=/dev/drbd$i bs=512 count=1 2>/dev/null | tr -dc 0-9) &&
				dd if=/dev/zero of=/dev/drbd$i bs=512 count=$((${n:-0} + 16)) conv=fsync 2>&1 && drbdadm secondary r$i || exit 1
		done'
	[ "$rc" = 0 ] || { say "dom0-a: $out"; return 1; }
	watch_beats a &
	watch_beats b
	wait $!
	config 'drbd:r0,xvda,w'
	# Its home is dom0-a: only there is it listed.
	listed a
	(resources='r0 r1'; options_shut)
}
