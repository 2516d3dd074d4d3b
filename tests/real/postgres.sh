# shellcheck shell=bash disable=SC2154
# More words for stories: a domU with PostgreSQL, and its client on dom0-b. Sourced after client.sh.

ROWS=/root/client.log

# Both disks of r0 get the image, while the Dom0s are off.
database_disks() {
	local host
	loses_power a b
	spends_the_pair
	for host in a b; do cp --sparse=always "$CACHE/postgres.img" "$(disk_file "$host" r0)"; done
	power_on || fail "the Dom0s do not boot"
	drbd_up || fail "DRBD does not connect"
}

database_config() {
	local host
	for host in a b; do
		dom0 "$host" 'cat >/etc/xen/web.cfg' <<-END
			name    = "web"
			type    = "pvh"
			kernel  = "/root/domu/vmlinuz"
			ramdisk = "/root/domu/initrd-for-ext4"
			extra   = "root=/dev/xvda console=hvc0 quiet mitigations=off norandmaps"
			memory  = 128
			disk    = [ 'drbd:r0,xvda,w' ]
			vif     = [ 'mac=00:16:3e:00:00:01,bridge=guestbr' ]
		END
	done
}

database_answers() {
	dom0 b 'cat >/root/postgres-client' <"$here/postgres/client"
	until_on b "ping -c 1 -W 1 $GUEST_ADDRESS >/dev/null" || fail "the domU does not answer"
	until_on b "python3 /root/postgres-client prepare $GUEST_ADDRESS 2>/dev/null || ! sleep 4" ||
		fail "PostgreSQL does not answer"
}

# The client opens one connection, and never another.
database_client_connects() {
	dom0 b ": >$ROWS; python3 /root/postgres-client commit $GUEST_ADDRESS </dev/null >>$ROWS 2>&1 &
		echo \$! >/root/client.pid" </dev/null
	client_goes_on b
}

# The client opens a new connection whenever it has lost one.
database_client_insists() {
	dom0 b ": >$ROWS; python3 /root/postgres-client insist $GUEST_ADDRESS </dev/null >>$ROWS 2>&1 &
		echo \$! >/root/client.pid" </dev/null
	client_goes_on b
}

database_client_ends() {
	dom0 b "kill \$(cat /root/client.pid)" </dev/null
}

no_row_is_lost() {
	on b "python3 /root/postgres-client verify $GUEST_ADDRESS $ROWS"
	gives 0 " 0 lost"
}
