# A pair with a qdevice of 0.7.0 is upgraded host by host, and then one host goes back. Its wait always fits its watchdogs
new=$executable
old=$(released_tool)
executable=$old
qdevice_fleet
before=$(uuid $a)

# $1: a host, $2: its executable from now on.
installs() {
	for program in migrate2 xen-drbd xen-drbd-auto xen-migrate; do ln -sf "$2" "$ROOTS/$1/bin/$program"; done
}

# $1: the timeout of both watchdogs, $2: the wait for them.
has_times() {
	for node in $NODES; do
		[ "$(cat "$CLUSTER_DIR/$node/watchdog-timeout")" = "$1" ] || fail "the watchdog of $node has not $1 s"
		[ "$(./cluster run "$node" crm_attribute -q -n stonith-watchdog-timeout -G)" = "$2" ] || fail "$node does not wait $2 s"
	done
	status_says 'Cluster: ready' $a
}

installs $a "$new"
set_up
has_times 20 45
installs $b "$new"
has_times 20 45
set_up
has_times 12 34

# The set-up ends before it has given Pacemaker its options.
installs $a "$old"
mv "$ROOTS/$a/bin/cibadmin" "$dir/cibadmin"
printf '#!/bin/sh\n[ "$1" != --modify ] && exec %s "$@"\n' "$dir/cibadmin" >"$ROOTS/$a/bin/cibadmin"
chmod +x "$ROOTS/$a/bin/cibadmin"
! typed $a xen-migrate setup ALL --cluster --install >"$dir/said" 2>&1 || fail "the set-up is complete"
mv "$dir/cibadmin" "$ROOTS/$a/bin/cibadmin"
has_times 20 45
not_restarted $a "$before"
