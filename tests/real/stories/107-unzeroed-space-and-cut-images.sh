# A guest gets no space with the data of an earlier one, and an image that is cut off is refused
# Needs: three Dom0s, DRBD 8.4
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034,SC2016
spends_the_pair
on a 'yes xxxxxxxxxxxxxxx | head -c 20M | dd of=/dev/vdb bs=1M seek=270 iflag=fullblock conv=fsync status=none'
volume_groups
everywhere 'echo "global { usage-count no; } common { net { ping-int 2; ping-timeout 60; connect-int 3; } }" >/etc/drbd.d/global_common.conf'
root_ssh_from a
adds_a_small_disk a b
starts_on_its_volume a
on a 'xen-migrate setup ALL --add dom0-c --install'

say "--- the standby dies while a grow zeroes its space, and is replaced"
# The first call takes as long as on a large disk.
for host in a b; do
	dom0 $host 'cat >/usr/local/sbin/dd && chmod +x /usr/local/sbin/dd && ln -s dd /usr/local/sbin/blkdiscard' <<-'END'
		#!/bin/sh
		name=${0##*/}
		rm /usr/local/sbin/dd /usr/local/sbin/blkdiscard
		touch /run/zeroing
		sleep 120
		exec "$name" "$@"
	END
done
everywhere sync
power_fails_during a 'xen-migrate disk grow web --size 300M --yes' b '[ -e /run/zeroing ]'
on a 'xen-migrate failover dom0-b --reason burnt --yes'
on a 'xen-migrate disk move web --from dom0-b --to dom0-c --address dom0-c=192.0.2.3 --yes'
gives 0
on a 'xen-migrate disk grow web --size 300M --yes'
gives 0 'now has'
on a 'dd if=$(drbdadm sh-dev web) bs=1M skip=4 iflag=direct status=none | cmp -n 296M - /dev/zero'
gives 0
# The volume lies where the old data was.
on a 'lvs -o lv_name,lv_tags,seg_pe_ranges'
gives 0 /dev/vdb:0-301
! grep -q 'web-new\|zeros' <<<"$out" || fail "the grow has left something in LVM"
writes_on a

say "--- an image that is cut off is refused, and a whole one is converted without root's rights"
on a 'cd /root && seq 1000000 >whole.raw && truncate -s 8M whole.raw && qemu-img convert -O qcow2 whole.raw whole.qcow2 &&
	chmod 600 whole.qcow2 && head -c 4M whole.qcow2 >cut.qcow2 && xen-migrate disk add cut --image /root/cut.qcow2 --on dom0-a,dom0-c --yes'
gives 3 'is cut off'
dom0 a 'cat >/usr/local/bin/qemu-img && chmod 755 /usr/local/bin/qemu-img' <<-'END'
	#!/bin/sh
	[ "$(id -u)" != 0 ] && [ ! -r /root/whole.qcow2 ] && exec /usr/bin/qemu-img "$@"
END
on a 'xen-migrate disk add whole --image /root/whole.qcow2 --on dom0-a,dom0-c --yes && cmp -n 8M /root/whole.raw /dev/vg0/whole'
gives 0 'converted from qcow2'

say "--- a striped and a mirrored volume grow onto zeros, although lvm.conf has discards"
for host in a c; do
	on $host 'echo "devices { issue_discards = 1 }" >/etc/lvm/lvmlocal.conf && modprobe dm-raid &&
		lvcreate --yes --stripes 2 -L 64M -n dirt vg0 && yes xxxxxxxxxxxxxxx | head -c 64M | dd of=/dev/vg0/dirt bs=1M iflag=fullblock conv=fsync status=none &&
		lvremove --config=devices/issue_discards=0 --yes vg0/dirt'
	gives 0
	kind='--stripes 2'
	[ $host = a ] || kind='--type raid1 --mirrors 1'
	dom0 $host 'cat >/etc/drbd.d/legs.res' <<-'END'
		resource legs {
			device /dev/drbd9; disk /dev/vg0/legs; meta-disk internal;
			net { protocol C; }
			on dom0-a { address 192.0.2.1:7799; }
			on dom0-c { address 192.0.2.3:7799; }
		}
	END
	on $host "lvcreate --yes $kind -L 4M -n legs vg0 && blkdiscard --zeroout /dev/vg0/legs && drbdadm create-md legs && drbdadm up legs"
	gives 0
done
on a 'drbdadm wait-connect legs && drbdadm new-current-uuid --clear-bitmap legs'
gives 0
on a 'xen-migrate disk grow legs --size 18M --yes'
gives 0 'now has'
for host in a c; do
	on $host 'lvs -a -o lv_name,segtype,seg_pe_ranges && dd if=/dev/vg0/legs bs=1M iflag=direct status=none | cmp -n 18M - /dev/zero'
	gives 0
done
on c 'for leg in 0 1; do dd if=/dev/mapper/vg0-legs_rimage_$leg bs=1M iflag=direct status=none | cmp -n 18M - /dev/zero || exit; done'
gives 0

say "--- a volume that was extended by hand is zeroed before the smaller one follows"
on a 'lvextend -L 36M vg0/legs && yes xxxxxxxxxxxxxxx | head -c 4M | dd of=/dev/vg0/legs bs=1M seek=25 iflag=fullblock oflag=direct status=none'
gives 0
dom0 c 'cat >/usr/local/sbin/lvextend && chmod +x /usr/local/sbin/lvextend' <<-'END'
	#!/bin/sh
	exit 5
END
on a 'xen-migrate disk grow legs --size 30M --yes'
gives 1 'lvextend'
on a 'dd if=/dev/vg0/legs bs=1M iflag=direct status=none | cmp -n 32M - /dev/zero'
gives 0
on c 'rm /usr/local/sbin/lvextend'
on a 'xen-migrate disk grow legs --size 30M --yes'
gives 0 'now has'

say "--- the manual's recipe extends a volume onto zeros"
on a 'lvcreate --yes -L 2M -n plain vg0 && blkdiscard --zeroout /dev/vg0/plain'
gives 0
on a "$(block_of disks.md lvextend | sed 's/5G/8M/; s,vg0/web,vg0/plain,') && cmp -n 10M /dev/vg0/plain /dev/zero"
gives 0
