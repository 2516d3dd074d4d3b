# shellcheck shell=sh
# The words that stories are written in. `play` reads this file, then the story.

a=dom0-alpha b=dom0-beta c=dom0-gamma
# The domU that the words are about.
domu=web
# What somebody waits for has so many seconds to come: the machine may have much else to do.
LIMIT=300
# The simulated hosts.
real=

# Without the sandbox, because DRBD's handlers must reach the namespaces of the cluster.
lab() {
	"$built/examples/lab" --no-sandbox --tool "$executable" --dir "$dir/hosts" "$@"
}

fail() {
	{
		echo "FAILED: $name: $*"
		grep -h ocf-exit-reason "$CLUSTER_DIR"/*/var/log/pacemaker/pacemaker.log | tail -n 20 || :
		cat "$dir/said" 2>/dev/null || :
		lab status
		any crm_mon -1 -r -f || :
		for node in $real; do options "$node" | diff "$dir/options-$node" - || :; done
	} >"$dir/why" 2>&1
	cat "$dir/why" >&2
	echo "$name" >>"$RUN_DIR/failed"
	exit 1
}

# $1: what is waited for. The rest: a command that succeeds then.
until_so() {
	waited_for=$1
	shift
	until=$(($(date +%s) + LIMIT))
	until "$@"; do
		[ "$(date +%s)" -lt "$until" ] || fail "$waited_for: not within $LIMIT s"
		sleep 0.5
	done
}

# --- the hosts

# The simulated hosts, each also a host of the cluster, which does not know any domU yet. $1: how many. The rest: for `lab new`.
# With a pair the third one gives the cluster its vote, and has neither Xen nor DRBD.
hosts() {
	export NODES="$a $b"
	[ "$1" = 2 ] || NODES="$NODES $c"
	shift
	"$built/examples/lab" --tool "$executable" new "$dir/hosts" --pace 0.1 --pacemaker "$@" >/dev/null
	# The cluster has the domUs now.
	rm -f "$dir"/hosts/hosts/*/root/etc/xen/drbd-auto/*.cfg
	# Where xen-drbd finds out which domUs are the cluster's. On each host it leads to that host's own.
	for root in "$dir"/hosts/hosts/*/root; do mkdir -p "$root/var/lib" && ln -s /var/lib/pacemaker "$root/var/lib/pacemaker"; done
	join_lab_and_cluster
}

# Boots the hosts of the cluster, whose agents and plugs act on the simulated ones.
join_lab_and_cluster() {
	for agent in domu hosts fence_xen_drbd; do
		mkdir -p "$dir/agents" && ln -sf "$executable" "$dir/agents/$agent"
	done
	# The fencer is real, and the lab refuses this program.
	ln -sf /usr/bin/pkill "$dir/agents"
	# Where the plug is pulled, nobody is left to hear how the agent ended.
	cat >"$AGENT" <<-END
		#!/bin/sh
		host=$dir/hosts/hosts/\$(uname -n)
		export PATH="$dir/agents:\$host/bin:\$PATH" XEN_DRBD_ROOT="\$host/root"
		code=0
		$dir/agents/\${0##*/} "\$@" || code=\$?
		[ \$code != 137 ] || sleep 60
		exit \$code
	END
	# DRBD's handlers run on the host whose kernel calls them.
	cat >"$dir/hosts/handler" <<-END
		#!/bin/sh
		export CLUSTER_DIR="$CLUSTER_DIR" NODES="$NODES" PIDS=shared
		exec $PWD/cluster run "\$@"
	END
	cat >"$UNPLUGGED" <<-END
		#!/bin/sh
		[ ! -e "$dir/hosts/hosts/\$1" ] || exec $built/examples/lab --dir $dir/hosts power off "\$1"
	END
	chmod +x "$AGENT" "$UNPLUGGED" "$dir/hosts/handler"
	# On a busy machine the daemons may fail to form a cluster. Nothing of ours has run yet, so they get a second start.
	if ! ./cluster up; then
		UNPLUGGED='' ./cluster down
		./cluster up || { echo "pacemaker: $name: no cluster" >&2 && exit 77; }
	fi
	while sleep 1 && [ -e "$AGENT" ]; do [ -e "$dir/hosts/still" ] || lab pass 3 >/dev/null 2>&1 & done &
	real=$(cd "$dir/hosts/hosts" && echo *)
	for node in $real; do options "$node" >"$dir/options-$node"; done
}

# DRBD's options, without the roles and states.
options() {
	lab run "$1" drbdsetup show
}

# A command on a host that is up.
any() {
	for node in $NODES; do
		if [ -e "$CLUSTER_DIR/$node/on" ]; then
			./cluster run "$node" "$@"
			return
		fi
	done
}

# Only the cluster's own network. A host that is taken out of it does not see the others, and they do not see it.
misses() {
	./cluster run "$1" crm_mon -1 | grep -q "OFFLINE: .* $2 \|Node $2: UNCLEAN"
}

# What a person types at a host: xen-drbd's commands, beside the cluster's.
typed() {
	at=$1 there=$dir/hosts/hosts/$1
	shift
	./cluster run "$at" env "PATH=$there/bin:$PATH" "XEN_DRBD_ROOT=$there/root" "$@"
}

boot() {
	for node; do boots "$node"; done
	./cluster up
}

# Without waiting for the others.
boots() {
	[ ! -e "$dir/hosts/hosts/$1" ] || lab power on --no-service "$1" >/dev/null
	./cluster boot "$1"
}

# web is sent to dom0-beta. $1: a step of that migration, by its name in `lab plan`; `allowed`: two Primaries were allowed, and the memory
# is not yet being copied; `closing`: it has arrived, and that is to be forbidden again. $2: whose plug is pulled just before it.
pulled_before() {
	case $1 in
	allowed) lab plan --before $a 'xl migrate' power-off "$2" ;;
	closing) lab plan --before $b allow-two-primaries=no power-off "$2" ;;
	*) lab plan --at "web:$1" power-off "$2" ;;
	esac >/dev/null
	move $b
	until_so "the migration comes to $1" is_off "$2"
	./cluster kill "$2" >/dev/null
}

# What was planned has happened.
has_happened() {
	lab plan | grep -q 'Nothing is planned'
}

is_off() {
	lab status | grep -q "^$1  OFF"
}

# --- the cluster

# $1: how many hosts. web is a resource and runs on dom0-alpha, and everything is well.
begin() {
	hosts "$1" --preset pair
	resources web
	[ "$1" = 2 ] || constraints "<rsc_location id='never' rsc='web' node='$c' score='-INFINITY'/>"
	runs_on $a
	nothing_failed
}

# The domUs that the cluster has.
resources() {
	domus=$*
	text="<primitive id='plugs' class='stonith' type='fence_plug'><instance_attributes id='p'>
		<nvpair id='p1' name='pcmk_reboot_action' value='off'/><nvpair id='p2' name='pcmk_host_list' value='$NODES'/></instance_attributes></primitive>"
	for id; do
		text="$text<primitive id='$id' class='ocf' provider='xen-drbd' type='domu'>
		<meta_attributes id='$id-m'><nvpair id='$id-m1' name='allow-migrate' value='true'/><nvpair id='$id-m2' name='resource-stickiness' value='100'/>
		<nvpair id='$id-m3' name='priority' value='1'/></meta_attributes>
		<operations><op id='$id-monitor' name='monitor' interval='10s' timeout='120s'/><op id='$id-start' name='start' interval='0' timeout='180s'/>
		<op id='$id-stop' name='stop' interval='0' timeout='180s'/><op id='$id-migrate_to' name='migrate_to' interval='0' timeout='600s' on-fail='block'/>
		<op id='$id-migrate_from' name='migrate_from' interval='0' timeout='120s'/></operations></primitive>"
	done
	cib resources "<resources>$text</resources>"
}

# $1: a section of the cluster's configuration, $2: its new text.
cib() {
	any cibadmin --replace -o "$1" --xml-text "$2" >/dev/null
}

constraints() {
	cib constraints "<constraints>$1</constraints>"
}

# $1: the name of one of the operations of the domU, $2: what is to change of it.
operation() {
	any cibadmin --modify --xml-text "<op id='$domu-$1' $2/>"
	settled
}

property() {
	any crm_attribute --name "$1" --update "$2"
}

# $1: a meta attribute of the domU, $2: its value; without one it goes.
meta() {
	case $# in
	1) any crm_resource -r $domu --meta -d "$1" >/dev/null ;;
	*) any crm_resource -r $domu --meta -p "$1" -v "$2" >/dev/null ;;
	esac
}

move() {
	any crm_resource -r $domu --move --node "$1" >/dev/null 2>&1
}

# Until `refresh`.
ban() {
	any crm_resource -r $domu --ban --node "$1" >/dev/null 2>&1
}

# After a migration that failed, as docs/pacemaker.md has it.
refresh() {
	any crm_resource -r $domu --clear >/dev/null 2>&1
	any crm_resource -r $domu --refresh >/dev/null 2>&1
}

settled() {
	until_so "the cluster has nothing more to do" any crm_resource --wait --timeout=60 >/dev/null 2>&1
	lab status | grep -q 'Promises broken so far: none' || fail "a promise is broken"
}

nothing_failed() {
	settled
	! any crm_mon -1 -r -f | grep -q 'fail-count\|FAILED\|blocked' || fail "an action failed"
	for node in $NODES; do [ -e "$CLUSTER_DIR/$node/on" ] || fail "$node was fenced"; done
}

is_blocked() {
	any crm_mon -1 -r | grep -q "$domu.*blocked"
}

# --- the domU

# Where it executes.
runs() {
	lab status | awk -v domu=$domu '/^dom0-/ { host = $1 } $1 == domu && $2 ~ /^[r-][b-]----$/ { printf "%s ", host }'
}

runs_once() {
	[ "$(runs | wc -w)" = 1 ]
}

# $1: where, or "" for nowhere.
runs_on() {
	until_so "$domu runs on '$1'" does_run_on "$1"
}

does_run_on() {
	[ "$(runs)" = "${1:+$1 }" ]
}

still_runs_on() {
	does_run_on "$1" || fail "$domu runs on '$(runs)', not on '$1'"
}

# It stays the same when the domU migrates, and is a new one when it is started.
uuid() {
	lab run "$1" xl vm-list | awk -v domu=$domu '$3 == domu { print $1 }'
}

is_another() {
	runs_once && [ "$(uuid "$(runs | tr -d ' ')")" != "$1" ]
}

# $1: the host that it runs on, $2: what `uuid` was.
not_restarted() {
	[ "$(uuid "$1")" = "$2" ] || fail "$domu was restarted"
}

# What DRBD says of its disk on a host.
disk_is() {
	until_so "the disk of $1 is $2" test_disk "$1" "$2"
}

test_disk() {
	[ "$(lab run "$1" drbdadm dstate $domu | cut -d/ -f1)" = "$2" ]
}

# Fills the memory of a host with another domU, which needs no disk.
fill() {
	printf 'name = "big"\ntype = "pvh"\nkernel = "/root/domu/vmlinuz"\nmemory = 14000\n' >"$dir/hosts/hosts/$1/root/etc/xen/big.cfg"
	lab run "$1" xl create /etc/xen/big.cfg >/dev/null 2>&1
}

# $2: a script that is `xl` on a host from now on; $xl is the true one.
instead_of_xl() {
	bin=$dir/hosts/hosts/$1/bin
	mkdir "$dir/hosts/hosts/$1/true"
	mv "$bin/xl" "$dir/hosts/hosts/$1/true/xl"
	printf '#!/bin/sh\nxl=%s\n%s\n' "$dir/hosts/hosts/$1/true/xl" "$2" >"$bin/xl"
	chmod +x "$bin/xl"
}

xl_again() {
	mv "$dir/hosts/hosts/$1/true/xl" "$dir/hosts/hosts/$1/bin/xl"
}

# --- the end of every story

# All is mended. Then each domU runs once, both hosts have its data, and DRBD has the options of drbd.conf.
all_is_well() {
	lab plan clear
	for node in $NODES; do [ ! -e "$CLUSTER_DIR/$node/on" ] || ./cluster mend "$node"; done
	for node in $real; do for other in $real; do [ "$node" = "$other" ] || lab mend "$node" "$other"; done; done
	boot $NODES
	settled
	for domu in $domus; do refresh; done
	until_so "all is well" is_well
	settled
}

is_well() {
	for domu in $domus; do runs_once || return; done
	! lab status | grep -q -- '--incoming\|--migratedaway' || return
	for node in $real; do
		lab run "$node" drbdadm dstate all | grep -qvx UpToDate/UpToDate && return 1
		options "$node" | cmp -s - "$dir/options-$node" || return
	done
}
