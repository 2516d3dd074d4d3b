# shellcheck shell=bash disable=SC2154
# More words for a pair with a qdevice. The third machine is no Dom0 of the fleet: it runs corosync-qnetd, and its bridge is the pair's switch.

# The same words, about the pair alone.
in_the_pair() { REAL_HOSTS='a b' "$@"; } # word…

# ssh goes through the switch, and the cable between the two is DRBD's, also after a boot.
two_networks() {
	export drbd_network=198.51.100
	in_the_pair everywhere "sed -i '/^exit 0/i ip link set eth1 nomaster; ip addr replace $drbd_network.\$n/24 dev eth1' /usr/local/sbin/identity &&
		identity && sync"
	on c 'echo 0 | tee /sys/class/net/eth[12]/brport/isolated'
	gives 0
}

third_runs_qnetd() {
	installs c corosync-qnetd
	on c 'sh /root/checkout/symlinks.sh uninstall >/dev/null && systemctl start corosync-qnetd'
	gives 0
	in_the_pair everywhere 'rm -f /root/.ssh/xen-migrate-*'
}

# Both are in the cluster with all three votes, and either could take over.
pair_is_whole() {
	local host
	for host in a b; do
		alive $host || fail "dom0-$host was reset"
		until_on $host "corosync-quorumtool -s | grep -q '^Total votes: *3' || ! sleep 3" || fail "dom0-$host lacks a vote"
	done
	until_on a 'grep -q ds:UpToDate/UpToDate /proc/drbd' || fail "the replicas do not become equal"
	until_on b "notes=\$(cibadmin --query --scope nodes) && [[ \$notes != *xen-drbd-old-data* ]] || ! sleep 5" || fail "some data still counts as old"
	in_the_pair cluster_is_ready b
}

# One Dom0 loses its power, and the time until the domU's next write on the other is noted.
outlives() { # survivor victim
	local begin=$EPOCHREALTIME
	"$here/down" "$2" 9>&- || fail "dom0-$2 cannot be powered off"
	# The journal may still get writes from before.
	sleep 3
	eventually has_beats "$1" $(($(grep -c "^$1 $domu beat " "$JOURNAL") + 1)) || fail "$domu does not write on dom0-$1"
	say "from the death of dom0-$2 to the next write: $(since "$begin") s"
	runs_only_on "$1"
	writes_are_on "$1"
}
