# shellcheck shell=bash disable=SC2154,SC2034
# More words for stories about `xen-migrate disk`, on three Dom0s. Each has the volume group vg0 on its two spare disks.

# Without systemd the Dom0s boot without udev, which LVM and DRBD meet on every other host.
START_STORAGE='modprobe dm-mod && { [ -d /run/systemd/system ] || /lib/systemd/systemd-udevd --daemon >/dev/null 2>&1; } && vgchange -ay'

volume_groups() {
	everywhere "rm -f /etc/lvm/lvmlocal.conf && $START_STORAGE &&
		tr '\\0' x </dev/zero | head -c 16M | tee /dev/vdb >/dev/vdc && vgcreate --yes -s 1M vg0 /dev/vdb /dev/vdc"
}

# The manual's section for a cluster, with short waits. It says nothing about the rate of a resync.
common_section() {
	local on_8='fencing resource-and-stonith;' on_9=
	if has_drbd9; then on_9=$on_8 on_8=; fi
	everywhere 'echo "global { usage-count no; } common {
		net { protocol C; ping-int 2; ping-timeout 30; connect-int 3; '"$on_9"' }
		disk { '"$on_8"' }
		handlers {
			fence-peer \"/usr/local/bin/xen-drbd fence-peer\";
			after-resync-target \"/usr/local/bin/xen-drbd after-resync-target\";
		}
	}" >/etc/drbd.d/global_common.conf && sync'
}

# All that a refused command must leave as it is.
storage_state() {
	local host
	for host in a b c; do
		dom0 $host 'lvs -o vg_name,lv_name,lv_size; cat /etc/drbd.d/*; drbdsetup show; cat /var/lib/xen-migrate/host.json' </dev/null 2>/dev/null
	done
}

is_refused_unchanged() { # host command words
	local before
	before=$(storage_state)
	on "$1" "$2"
	gives 3 "$3" 'No changes made'
	[ "$(storage_state)" = "$before" ] || fail "the refused command has changed something"
}

# Resyncs all of the disk from dom0-a, where it is read meanwhile unless `idle` is given. Leaves in $rate the KiB/s of the first 15 seconds,
# or of the whole if it ends sooner, and in $latency the mean milliseconds of a read.
measures_a_resync() { # resource [idle]
	# shellcheck disable=SC2016
	on a "resource=$1 idle=${2:-}; "'left() { drbdsetup events2 --now --statistics $resource | grep -oP "out-of-sync:\K\d+"; }
		now() { echo $((${EPOCHREALTIME/./} / 1000)); }
		device=$(drbdadm sh-dev $resource)
		drbdadm invalidate-remote $resource || exit
		(while [ -z "$idle" ]; do dd if=$device of=/dev/null bs=64k iflag=direct; done) >/run/reads 2>&1 &
		reader=$!
		sleep 1 && first=$(left) && begin=$(now)
		while sleep 1; last=$(left); took=$(($(now) - begin)); [ $took -lt 15000 ] && [ $last -gt 0 ]; do :; done
		echo "rate $(((first - last) * 1000 / took))"
		[ -n "$idle" ] || { pkill -USR1 -P $reader; sleep 0.5; kill $reader $(pgrep -P $reader); }
		awk "/copied/ { s += \$(NF - 3); n += \$1 / 65536 } END { if (n) printf \"latency %.1f\n\", 1000 * s / n }" /run/reads'
	gives 0 rate
	rate=$(sed -n 's/^rate //p' <<<"$out")
	latency=$(sed -n 's/^latency //p' <<<"$out")
	until_on b "! drbdsetup events2 --now $1 | grep -q Inconsistent || ! sleep 2" || fail "the resync does not end"
}

# A Dom0 loses its power as soon as the condition holds there, while the command runs on another. Leaves the command's $rc.
power_fails_during() { # host command victim condition
	{ until_on "$3" "$4" && "$here/down" "$3"; } 9>&- &
	local watcher=$!
	on "$1" "$2"
	wait $watcher || fail "dom0-$3 has kept its power"
}

# `adjust` may not find the metadata of a volume that has just grown. That is for the program to deal with.
boots_with_volumes() { # host
	"$here/up" "$1" 9>&- || fail "dom0-$1 does not boot"
	listen_to "$1"
	on "$1" "$START_STORAGE && drbdadm adjust all; cat /proc/drbd"
}

# The volume below DRBD has every write that was confirmed before it is read, and the end of the image.
volume_has_all() { # host…
	local host why
	for host; do
		cp "$JOURNAL" "$RUN/confirmed"
		dom0 "$host" "dd if=/dev/vg0/$domu iflag=direct bs=1M count=4 status=none" </dev/null >"$RUN/volume"
		why=$(JOURNAL=$RUN/confirmed ledger "$domu" holds "$RUN/volume") || fail "LOST: $domu on dom0-$host: $why"
		grep -qa 'the end of the image' "$RUN/volume" || fail "the volume on dom0-$host lacks the image"
		! grep -qa xxxxxxxx "$RUN/volume" || fail "the volume on dom0-$host has what was there before"
		say "dom0-$host has all $(grep -c " $domu beat " "$RUN/confirmed") confirmed writes"
	done
}

verify_finds_nothing() { # host resource
	on "$1" "dmesg -C && drbdadm verify $2"
	gives 0
	until_on "$1" "dmesg | grep -q 'Online verify *done'" || fail "the verify does not end"
	on "$1" "! dmesg | grep -i 'out of sync' && drbdsetup events2 --now --statistics $2"
	gives 0 out-of-sync:0
}

# Adds the disk web with 4 MiB, as volume_has_all expects it. What the kernels have said so far is forgotten.
adds_a_small_disk() { # host…
	local host names=() addresses=()
	for host; do
		names+=("dom0-$host")
		addresses+=("dom0-$host=192.0.2.$(number_of "$host")")
	done
	on a "truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img &&
		xen-migrate disk add web --size 4M --image /root/web.img --on $(IFS=,; echo "${names[*]}") --address $(IFS=,; echo "${addresses[*]}") --yes"
	gives 0 drbd:web
	everywhere 'dmesg -C'
}

starts_on_its_volume() { # host
	small_config web drbd:web,xvda,w | dom0 "$1" 'cat >/etc/xen/drbd-auto/web.cfg'
	on "$1" 'xen-migrate start web && xen-migrate init --write'
	gives 0
	born=yes domus=web
	writes_on "$1"
}

# After adds_a_small_disk: no resync has begun, and each volume has only zeros from 4 MiB to the end of the device.
has_grown_by_zeros() { # host…
	local host
	for host; do
		on "$host" "! dmesg | grep 'Began resync'"
		gives 0
		# shellcheck disable=SC2016
		on "$host" 'device=$(drbdadm sh-dev web) && added=$(($(cat /sys/class/block/${device##*/}/size) * 512 - 4194304)) &&
			dd if=/dev/vg0/web iflag=direct bs=4M skip=1 status=none | cmp -n $added - /dev/zero'
		gives 0
	done
}
