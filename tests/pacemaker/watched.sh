# shellcheck shell=sh
# More words, for the stories whose names begin with hosts-. Their cluster is made by xen-migrate setup, and names no domU.

export ROOTS="$dir/hosts/hosts"

# Simulated hosts with Pacemaker's packages and a power table, and no cluster yet. $1: the lab's preset.
fleet() {
	"$built/examples/lab" --tool "$built/xen-drbd" new "$dir/hosts" --pace 0.1 --pacemaker --preset "$1" >/dev/null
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
	printf 'nodelist {\nnode {\nring0_addr: 127.0.0.1\n}\n}\n' >"$root/etc/corosync/corosync.conf"
	for other in $NODES; do echo "$other fence_plug plug=$other"; done >"$root/etc/xen/power-tab.txt"
	chmod 600 "$root/etc/xen/power-tab.txt"
	# The lab's ssh stays in the namespaces of its caller, so these go to the right host by themselves.
	for tool in crm_mon cibadmin crm_attribute crm_node stonith_admin; do
		wrap "$ROOTS/$1/bin/$tool" "run $1 /usr/sbin/$tool"
	done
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
	fleet "$1"
	succeeds $a xen-migrate setup ALL --cluster --install
	is_ready_on $a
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

has_no_resync() {
	for node in $NODES; do
		if lab run "$node" drbdadm dstate all | grep -q 'Inconsistent\|Outdated\|DUnknown\|Consistent'; then return 1; fi
	done
}

# All is mended, and one rebalance brings web home.
all_is_well() {
	lab plan clear
	rm -f "$CLUSTER_DIR/plugs-are-dead"
	for node in $NODES; do [ ! -e "$CLUSTER_DIR/$node/on" ] || ./cluster mend "$node"; done
	for node in $NODES; do for other in $NODES; do [ "$node" = "$other" ] || lab mend "$node" "$other" >/dev/null; done; done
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
