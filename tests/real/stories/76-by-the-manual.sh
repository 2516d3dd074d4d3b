# With the manual's commands, Debian is installed on a plain volume, brought onto DRBD, given a second disk, migrated, backed up and restored
# Disks: 3G
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
REAL_LIMIT=$REAL_STORY
config=/etc/xen/drbd-auto/web.cfg
empty_hosts

say "--- both hosts are prepared"
for host in a b; do
	# An emulated Dom0 may miss DRBD's usual half second for a ping.
	dom0 $host 'cat >/etc/drbd.d/global_common.conf' <<<"global { usage-count no; } common { startup { wfc-timeout 60; } disk { fencing resource-only; } net { protocol C; ping-timeout 100; } }"
	on $host 'systemctl enable drbd'
done

say "--- Debian is installed"
types_block a first-migration.md 'debootstrap --include'
on a 'install -D -m 600 /root/.ssh/id_ed25519.pub /mnt/root/.ssh/authorized_keys'
gives 0
types_block a first-migration.md menu.lst
{
	block_of first-migration.md pygrub
	echo 'extra = "quiet mitigations=off norandmaps"'
} | dom0 a "cat >$config"

say "--- it comes onto DRBD, and writes a file"
types_block a first-migration.md 'setup ALL'
types_block a first-migration.md 'disk add'
types_block a first-migration.md 'init --write'
in_the_guest 'echo from the beginning >/root/first && sync'
gives 0
types_block a first-migration.md 'check --sync'

say "--- a second disk"
types_block a guests.md 'disk add web-data'
types_quoted a guests.md 'xen-migrate restart web'
in_the_guest 'mkfs.ext4 -q /dev/xvdb && echo /dev/xvdb /srv ext4 defaults 0 2 >>/etc/fstab && mount /srv &&
	echo on the second disk >/srv/second && sync && touch /run/same-boot'
gives 0

say "--- there and back"
types_block a first-migration.md 'migrate web'
gives 0 'web is now running on dom0-b' 'web is now running on dom0-a'

say "--- a backup, a mistake, and the restore"
types_block b backup.md 'backup-domu web'
on b 'ls -l /backup/web.backup'
gives 0 web.cfg web.img.gz web-data.img.gz
in_the_guest 'rm /run/same-boot /root/first && sync'
gives 0
types_block b backup.md 'disk add web2'
types_quoted b backup.md 'xen-migrate stop web'
on a "sed -i s/drbd:web,/drbd:web2,/ $config"
types_quoted a backup.md 'xen-migrate start web'
in_the_guest 'cat /root/first /srv/second'
gives 0 'from the beginning' 'on the second disk'
types_block b backup.md 'disk remove'
on b 'xen-migrate status --fleet --exit-code'
gives 0
