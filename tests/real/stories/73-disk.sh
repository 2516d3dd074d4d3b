# A disk on LVM is added from an image, and grown, moved and rebuilt under a writing domU. Two Dom0s lose their power meanwhile
# Needs: three Dom0s, DRBD 8.4
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
volume_groups
common_section
root_ssh_from a

say "--- add"
on a 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img'
on a 'xen-migrate disk add web --size 256M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'
gives 0 drbd:web
on a 'xen-migrate disk add spare --size 1M --on dom0-a,dom0-c --address dom0-c=192.0.2.3 --yes'
gives 0
on a 'xen-migrate disk grow spare --size 2M --yes && ! drbdsetup events2 --now spare | grep Primary'
gives 0 'now has' 'No domU uses spare'
verify_finds_nothing a spare
small_config web drbd:web,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web && xen-migrate init --write'
gives 0
everywhere sync
writes_on a
volume_has_all a b

say "--- a resync under a reader, with our options and with DRBD's defaults"
on a 'drbdsetup show web'
gives 0 c-max-rate max-buffers
measures_a_resync web
ours=$rate
# From here on the resource is like one that was made by hand.
together 'a b' 0 'sed -i "/c-min-rate/d; /c-fill-target/d; /c-max-rate/d; /max-buffers/d" /etc/drbd.d/web.res && drbdadm adjust web && sync'
measures_a_resync web
say "ours: $ours KiB/s, DRBD's defaults: $rate KiB/s, ratio $(awk "BEGIN { printf \"%.1f\", $ours / ($rate + 0.001) }")"

say "--- a host with sectors of 4 KiB, and a backup's snapshot, are refused"
# shellcheck disable=SC2016
on c 'modprobe loop && truncate -s 400M /root/pv &&
	vgcreate vg4k $(losetup -f --show --sector-size 4096 /root/pv)'
gives 0
is_refused_unchanged a 'xen-migrate disk move web --from dom0-b --to dom0-c --vg vg4k --yes' 4096
on c 'vgremove vg4k && losetup -D && sync'
gives 0
on b 'modprobe dm-snapshot && lvcreate --snapshot --size 32M --name web-backup vg0/web'
gives 0
is_refused_unchanged a 'xen-migrate disk grow web --size +32M --yes' snapshot
on b 'lvremove -y vg0/web-backup'
gives 0

say "--- grow: the standby loses its power when its volume has grown, and DRBD has not"
grow='xen-migrate disk grow web --size 288M --yes'
# shellcheck disable=SC2016
on b 'printf "#!/bin/sh\n/usr/sbin/lvextend \"\$@\" && rm \$0 && sync \${0%%/*} && touch /run/extended && sleep 600\n" >/usr/local/sbin/lvextend &&
	chmod +x /usr/local/sbin/lvextend'
gives 0
power_fails_during a "$grow" b '[ -e /run/extended ]'
gives 1 'is not finished'
# Pacemaker does not run, so nothing fences the standby, and the handler holds the writes until it is back.
on a 'xen-migrate status'
gives 0 'xen-migrate disk grow web'
boots_with_volumes b
on a "$grow"
if [ "$rc" = 1 ]; then
	# DRBD has grown by itself at the connect, and has not copied the new space. 8.4 marks it, and with 9 only the verify finds it.
	gives 1 'may be the new space'
	on a 'xen-migrate status --fleet'
	on a "$(sed -n 's/.*If the disk of dom0-a is sound: //p' <<<"$out") && drbdadm wait-connect web && $grow"
fi
gives 0 'now has'
# shellcheck disable=SC2016
on a 'dmesg | grep "drbd1.*Online verify *done" && dmesg | grep -oP "Out of sync: start=\K\d+" | awk "\$1 < 256 * 2048 { exit 1 }"'
gives 0
writes_on a
on a "$grow && [ \$(xenstore-read backend/vbd/\$(xl domid web)/51712/sectors) -ge 589824 ]"
gives 0 'Nothing to do'
volume_has_all a b

say "--- move: the new standby loses its power in the resync"
move='xen-migrate disk move web --from dom0-b --to dom0-c --yes'
on a 'dmesg -C'
power_fails_during a "$move" c 'drbdsetup events2 --now web | grep -q SyncTarget'
gives 1 'is not finished'
on a "! dmesg | sed '/SyncSource/q' | grep -E 'susp\\( 0 -> 1 \\)|susp-io\\( no -> fencing'"
gives 0
writes_on a
boots_with_volumes c
on a "$move"
gives 0 lvremove
on a '! drbdsetup show web | grep -E "c-min-rate|c-max-rate|max-buffers"'
gives 0
volume_has_all a c

say "--- rebuild"
on a 'xen-migrate disk rebuild web --on dom0-c --yes'
gives 3
on c 'drbdadm detach web'
on a 'xen-migrate disk rebuild web --on dom0-c --yes && xen-migrate disk'
gives 0

say "--- migrate"
on a 'xen-migrate migrate web'
gives 0
runs_only_on c
verify_finds_nothing c web
volume_has_all a c
came_up_on a
ran_once

# This comes last, so that a slow machine hides nothing else.
[ "$ours" -ge $((${least_ratio:-3} * rate)) ] || fail "our options give $ours KiB/s, and the defaults $rate"
