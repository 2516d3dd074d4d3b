# shellcheck shell=sh
# More words, for the stories whose names begin with hosts-. Their cluster is made by xen-migrate setup, and names no domU.

export ROOTS="$dir/hosts/hosts"

# Simulated hosts with Pacemaker's packages and a power table, and no cluster yet. $1: the lab's preset, and further options.
fleet() {
	"$built/examples/lab" --tool "$executable" new "$dir/hosts" --pace 0.1 --pacemaker --preset "$@" >/dev/null
	NODES=$(cd "$ROOTS" && echo *)
	export NODES
	for node in $NODES; do equip "$node"; done
	wrap "$dir/hosts/systemctl" systemctl
	join_lab_and_cluster
}

equip() {
	root=$ROOTS/$1/root
	mkdir -p "$root/usr/sbin" "$root/etc/corosync"
	touch "$root/usr/sbin/corosync" "$root/usr/sbin/pacemakerd" "$root/usr/sbin/crm_mon"
	mkdir -p "$root/dev" "$root/etc/default" "$root/etc/modules-load.d"
	touch "$root/usr/sbin/sbd" "$root/usr/sbin/corosync-qdevice" "$root/dev/watchdog"
	cp "$CLUSTER_DIR/sys/etc/default/sbd" "$root/etc/default"
	printf 'nodelist {\nnode {\nring0_addr: 127.0.0.1\n}\n}\n' >"$root/etc/corosync/corosync.conf"
	for other in $NODES; do echo "$other fence_plug plug=$other"; done >"$root/etc/xen/power-tab.txt"
	chmod 600 "$root/etc/xen/power-tab.txt"
	# The lab's ssh stays in the namespaces of its caller, so these go to the right host by themselves.
	for tool in crm_mon cibadmin crm_attribute crm_node stonith_admin corosync-quorumtool corosync-cfgtool corosync-qdevice-tool \
		corosync-qdevice-net-certutil; do
		wrap "$ROOTS/$1/bin/$tool" "run $1 /usr/sbin/$tool"
	done
	wrap "$ROOTS/$1/bin/certutil" "run $1 /usr/bin/certutil"
}

# $1: the path of a program. $2: the words for `cluster` that it stands for.
wrap() {
	cat >"$1" <<-END
		#!/bin/sh
		export CLUSTER_DIR="$CLUSTER_DIR" NODES="$NODES" ROOTS="$ROOTS" PIDS=shared PATH=/usr/sbin:/usr/bin
		exec $PWD/cluster $2 "\$@"
	END
	chmod +x "$1"
}

# The same with the cluster, as the manual has it.
watched_fleet() {
	fleet "$@"
	set_up
}

set_up() {
	succeeds $a xen-migrate setup ALL --cluster --install "$@"
	is_ready_on $a
}

# A pair with two networks, a qdevice, and no switch.
qdevice_fleet() {
	fleet pair --drbd-network
	rm "$ROOTS"/*/root/etc/xen/power-tab.txt
	offer_qnetd
	set_up --qdevice 192.0.2.101
}

# One of the layouts of the manual, with two networks.
fleet_of_layout() {
	case $1 in
	pair) watched_fleet pair --drbd-network ;;
	qdevice) qdevice_fleet ;;
	watchdog)
		fleet three --drbd-network
		set_up --watchdog
		;;
	esac
}

# Boots qnetd-1, and leads the ssh of dom0-alpha to both such machines.
offer_qnetd() {
	qnetd_boots qnetd-1
	wrap "$dir/run-on" run
	mkdir "$ROOTS/$a/true"
	mv "$ROOTS/$a/bin/ssh" "$ROOTS/$a/true"
	cat >"$ROOTS/$a/bin/ssh" <<-END
		#!/bin/sh
		for word; do host=\${command:-} command=\$word; done
		case \$host in 192.0.2.10[12]) exec $dir/run-on "qnetd-\${host#*.10}" sh -c "\$command" ;; esac
		exec $ROOTS/$a/true/ssh "\$@"
	END
	chmod +x "$ROOTS/$a/bin/ssh"
}

qnetd_boots() {
	./cluster boot "$1"
	until_so "$1 serves" ./cluster run "$1" sh -c 'corosync-qnetd-tool -s >/dev/null 2>&1'
}

# $1: a host that is cut off. Its watchdog resets it at least five seconds before $2 counts it as fenced.
is_reset_in_time() {
	until_so "the fence of $1 is complete" has_fenced "$2" "$1"
	grep -qs "^$1 " "$CLUSTER_DIR/resets" || fail "$1 counts as fenced, and was not reset"
	margin=$(($(fenced_at "$2" "$1") - $(sed -n "s/^$1 //p" "$CLUSTER_DIR/resets" | tail -n 1)))
	echo "$name: $1 was reset $margin ms before its fence was complete"
	[ $margin -ge 5000 ] || fail "that is too late"
}

# When $1 has counted $2 as fenced, in milliseconds.
fenced_at() {
	line=$(grep "Operation 'off' targeting $2.*OK" "$CLUSTER_DIR/$1/var/log/pacemaker/pacemaker.log" | tail -n 1)
	[ -n "$line" ] || fail "the log of $1 has no fence of $2"
	date +%s%3N -d "$(echo "$line" | cut -c 1-19)"
}

# $1: a host. Its processes stand still for eight seconds.
stalls() {
	./cluster freeze "$1"
	sleep 8
	./cluster thaw "$1"
}

has_fenced() {
	./cluster run "$1" crm_mon --output-as=xml | grep "<fence_event.* target=\"$2\"" | grep -q 'status="success"'
}

# $1: 0 for the network of ssh and the qdevice, 1 for DRBD's. Its switch is away for 90 seconds.
network_is_away() {
	for node in $NODES; do ./cluster cut "$node" "$1"; done
	if [ "$1" = 0 ]; then only=ssh; else only=drbd; fi
	for node in $NODES; do for other in $NODES; do [ "$node" = "$other" ] || lab cut "$node" "$other" --only $only >/dev/null; done; done
	sleep 90
	mend_all
}

mend_all() {
	for node in $NODES; do [ ! -e "$CLUSTER_DIR/$node/on" ] || ./cluster mend "$node"; done
	for node in $NODES; do for other in $NODES; do [ "$node" = "$other" ] || lab mend "$node" "$other" >/dev/null; done; done
}

# $1: a host. The rest: a command there.
succeeds() {
	typed "$@" >"$dir/said" 2>&1 || fail "$*"
}

# $1: words that `status --fleet` is to print, $2: on that host.
status_says() {
	until_so "status on $2 says '$1'" does_status_say "$1" "$2"
}

does_status_say() {
	typed "$2" xen-migrate status --fleet >"$dir/said" 2>&1 || :
	tr -s ' \n' ' ' <"$dir/said" | grep -qF "$1"
}

# "ready", or "running" beside other problems.
is_ready_on() {
	status_says 'Cluster: r' "$1"
}

# $1: a host. It loses all its links.
isolate() {
	./cluster cut "$1"
	for other in $NODES; do [ "$other" = "$1" ] || lab cut "$1" "$other" >/dev/null; done
}

is_fenced() {
	until_so "$1 is switched off" is_off "$1"
}

nobody_is_fenced() {
	for node in $NODES; do [ -e "$CLUSTER_DIR/$node/on" ] || fail "$node was fenced"; done
}

# Longer than the cluster takes to notice a loss, fence, and call the monitor.
nothing_happens_for_a_while() {
	sleep 70
}

# $1: a host on which the domU runs, and writes.
writes_on() {
	runs_on "$1"
	until_so "DRBD on $1 lets $domu write" has_no_suspension "$1"
}

has_no_suspension() {
	! typed "$1" xen-migrate status $domu 2>&1 | grep -q suspended
}

# As with its boot services.
boots() {
	lab power on "$1" >/dev/null
	./cluster boot "$1"
}

# $1: a host, $2: the first 15 letters of a daemon's name, $3: the signal, if not TERM.
signal_daemon() {
	./cluster run "$1" sh -c "pkill -${3:-TERM} --ns \$\$ --nslist uts -x $2"
}

has_no_resync() {
	for node in $NODES; do
		if lab run "$node" drbdadm dstate all | grep -q 'Inconsistent\|Outdated\|DUnknown\|Consistent'; then return 1; fi
	done
}

# All is mended, and one rebalance brings web home.
all_is_well() {
	lab plan clear
	rm -f "$CLUSTER_DIR/plugs-are-dead"
	mend_all
	for node in $NODES; do [ -e "$CLUSTER_DIR/$node/on" ] || boots "$node"; done
	./cluster up
	for node in $NODES; do ./cluster systemctl "$node" start pacemaker; done
	is_ready_on $a
	until_so "the replicas have caught up" has_no_resync
	succeeds $a xen-migrate rebalance --yes
	runs_on $a
	until_so "status is content" typed $a xen-migrate status --fleet --exit-code >"$dir/said" 2>&1
	until_so "no note is left" has_no_notes
	nobody_is_fenced
	lab status | grep -q 'Promises broken so far: none' || fail "a promise is broken"
}

has_no_notes() {
	any cibadmin --query --scope nodes >"$dir/said" && ! grep -q 'old-data\|failed-over' "$dir/said"
}
