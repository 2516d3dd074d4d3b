# A guest is created from a qcow2 image and gets a snapshot. Its home dies, and it is rolled back on the survivor, cloned and removed
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034,SC2016
spends_the_pair

say "--- both hosts are prepared as the manual says"
everywhere 'pkill -x watch; pkill -x tail; drbdadm down all && rm /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt &&
	wipefs -aq /dev/vdb /dev/vdc && sed -i /pam_systemd/d /etc/pam.d/common-session'
from_the_package
volume_groups
install_small_kernel || fail "the Dom0s do not take the small kernel"
: >"$JOURNAL"
for host in a b; do
	root_ssh_from $host
	listen_to $host
	# An emulated Dom0 may miss DRBD's usual half second for a ping.
	dom0 $host 'cat >/etc/drbd.d/global_common.conf' <<<"global { usage-count no; } common { net { ping-timeout 100; } }"
done
boots_by_itself a b
on a 'xen-migrate setup ALL --add dom0-b --install'
gives 0

say "--- an image that names another file is refused"
on a 'cd /root && mkdir -p system/boot/grub && cp domu/small system/boot/small && echo the end of the image >system/end &&
	printf "default 0\ntimeout 0\ntitle small\nkernel /boot/small\n" >system/boot/grub/menu.lst &&
	mke2fs -q -t ext2 -d system web.raw 8M && qemu-img convert -c -O qcow2 web.raw web.qcow2 &&
	qemu-img create -q -f qcow2 -F raw -b /dev/vda child.qcow2'
gives 0
on a 'xen-migrate create web --image /root/child.qcow2 --yes'
gives 3 'refers to another file'

say "--- create: GRUB does not boot the small kernel, so this guest gets pygrub"
everywhere 'rm -r /usr/lib/grub-xen'
on a 'xen-migrate create web --image /root/web.qcow2 --size 32M --memory 16M --type pvh --on dom0-a,dom0-b \
	--address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'
gives 0 'web is now running on dom0-a'
writes_on a
everywhere '! dmesg | grep "Began resync" && ! head -c 32M /dev/vg0/web | grep -a xxxxxxxx'

say "--- edit: this guest writes over its file system, so it needs a kernel from outside"
on b 'EDITOR="sed -i -e /^bootloader_args/d -e s,^bootloader.*,kernel=\"/root/domu/small\"," xen-migrate edit web --yes'
gives 0 'xen-migrate restart web'
on b 'xen-migrate hosts'
gives 0 dom0-a dom0-b

say "--- a snapshot while it writes"
on b 'xen-migrate snapshot web before --yes'
gives 0
writes_on a
SUM_OF_SNAPSHOT='head -c 32M /dev/vg0/snap-web-* | sha256sum'
on a "$SUM_OF_SNAPSHOT"
saved=${out:0:64}
on b "$SUM_OF_SNAPSHOT"
gives 0 "$saved"

say "--- its home dies, and it is rolled back on the survivor"
loses_power a
until_on b '! grep -q cs:Connected /proc/drbd' || fail "DRBD has not noticed the death"
on b 'xen-migrate failover dom0-a --reason unplugged --yes'
gives 0 'web is now running on dom0-b'
writes_on b
ran_once
on b 'xen-migrate rollback web before --yes'
gives 0
SUM_OF_VOLUME='dd if=/dev/vg0/web bs=1M count=32 iflag=direct status=none | sha256sum'
on b "$SUM_OF_VOLUME"
gives 0 "$saved"

say "--- the home returns, and gets the same data"
boots_alone a
listen_to a
until_on a 'drbdadm dstate web | grep -qx UpToDate/UpToDate || ! sleep 3' || fail "the home has not caught up"
on a "$SUM_OF_VOLUME"
gives 0 "$saved"
on b 'xen-migrate start web'
gives 0
writes_on b
on a 'xen-migrate migrate web dom0-b --make-home --yes'
gives 0 'The home of web is now dom0-b'
on a 'xen-migrate restart web --force --yes'
gives 0
writes_on b

say "--- it is cloned"
on a 'printf "#cloud-config\n" >/root/shop.yaml && xen-migrate create shop --from web --snapshot before --user-data /root/shop.yaml --no-start --yes'
gives 0
on b "${SUM_OF_VOLUME/web/shop}"
gives 0 "$saved"
on b 'head -c 64K /dev/vg0/shop-seed | grep -aom1 cidata'
gives 0 cidata
on a 'xen-migrate create twin --from web --yes'
gives 0 'It is not started'
on a 'xen-migrate start twin'
gives 0 'twin is now running'
for disk in web shop twin; do verify_finds_nothing b $disk; done

say "--- they are removed"
on a 'xen-migrate remove twin --delete-volumes --yes && xen-migrate remove shop --delete-volumes --yes'
gives 0
writes_on b
verify_finds_nothing b web
on a 'xen-migrate remove web --delete-volumes --yes'
gives 0 'web is removed'
everywhere '[ -z "$(lvs --noheadings; drbdsetup show; ls /etc/xen/drbd-auto)" ]'

say "--- by default, a guest boots the loader of its image"
on a 'qemu-img convert -O vpc /root/web.raw /root/web.vhd && xen-migrate create boot --image /root/web.vhd --memory 64M --on dom0-a,dom0-b \
	--address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'
gives 0 'boot is now running on dom0-a'
on b 'head -c 8M /dev/vg0/boot | grep -ac "the end of the image" && xen-migrate status --fleet'
gives 0
