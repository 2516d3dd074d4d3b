# shellcheck shell=bash disable=SC2154,SC2034
# More words for a story that takes its commands from the manual's pages, and has a whole Debian as its guest.

DHCP_ADDRESS=192.0.2.50

# The names of these Dom0s, sizes that emulation can copy, the local mirror, and answers where there is no terminal.
for_this_pair() {
	sed -E -e "s/198\.51\.100/${drbd_network:-192.0.2}/g" -e 's/dom0-alpha/dom0-a/g; s/dom0-beta/dom0-b/g
		s/--size 10G/--size 1200M/; s/--size 50G/--size 16M/; s/^backup-domu/SNAPSHOT_SIZE=200M &/
		s,debootstrap (--.*),debootstrap --no-check-gpg \1 file:///srv/debian,; s,apt install jq,dpkg -i /srv/debian/tools/{*jq*\,libonig*},
		s/^chroot .mnt passwd/yes lab-only | &/; /xen-migrate disk /{/--yes/!s/$/ --yes/}'
}

# The first block of code on that page that has these words. Of a console's block, only the commands.
block_of() { # page words
	awk -v words="$2" '
		/^ *```/ && inside && index(text, words) { printf "%s", text; exit }
		/^ *```/ { inside = !inside; text = ""; indent = index($0, "`"); is_console = /console/; next }
		inside && (!is_console || sub(/^dom0-[a-z]*# /, "")) { text = text substr($0, indent) "\n" }' "$top/docs/$1" | for_this_pair
}

types_block() { # host page words
	local block
	block=$(block_of "$2" "$3")
	[ -n "$block" ] || fail "$2 has no block with: $3"
	on "$1" "set -e; $block"
	gives 0
}

# A command that stands in a sentence.
types_quoted() { # host page command
	grep -qF "\`$3\`" "$top/docs/$2" || fail "$2 does not have: $3"
	on "$1" "$3"
	gives 0
}

# What the manual takes for granted: LVM, the packages, room for a backup, root's ssh, and a DHCP server.
empty_hosts() {
	everywhere 'pkill -x watch; pkill -x tail; drbdadm down all &&
		rm /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt /etc/dpkg/dpkg.cfg.d/99mmdebstrap &&
		wipefs -aq /dev/vdb /dev/vdc && mkdir /srv/debian /backup'
	from_the_package
	volume_groups
	root_ssh
	on a 'lvcreate --yes -L 200M -n mirror vg0 && mkfs.ext4 -q /dev/vg0/mirror && mount /dev/vg0/mirror /srv/debian'
	gives 0
	on b 'lvcreate --yes -L 2G -n backup vg0 && mkfs.ext4 -q /dev/vg0/backup && mount /dev/vg0/backup /backup'
	gives 0
	tar -C "$CACHE/mirror" -c . | dom0 a 'tar -C /srv/debian -x' || fail "dom0-a does not take the packages"
	tar -C "$CACHE/mirror" -c tools | dom0 b 'tar -C /srv/debian -x' || fail "dom0-b does not take the packages"
	on a "dpkg -i /srv/debian/tools/{debootstrap,wget,libpsl}* && : >/run/leases &&
		printf '%s\n' 'interface xenbr0' 'start $DHCP_ADDRESS' 'end $DHCP_ADDRESS' 'max_leases 1' 'lease_file /run/leases' \
			'option subnet 255.255.255.0' >/run/udhcpd.conf && busybox udhcpd /run/udhcpd.conf"
	gives 0
}

in_the_guest() { # command
	until_on a "ping -c 1 $DHCP_ADDRESS >/dev/null && : 2>/dev/null </dev/tcp/$DHCP_ADDRESS/22 || ! sleep 5" || fail "the guest does not answer"
	on a "ssh -o BatchMode=yes -o StrictHostKeyChecking=accept-new $DHCP_ADDRESS '$1'"
}
