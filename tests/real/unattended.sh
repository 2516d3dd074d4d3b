# shellcheck shell=bash disable=SC2154
# More words for stories in which the cluster of `setup ALL --cluster` watches the Dom0s.

# The Debian package takes the place of the installation by hand, and Corosync is as its package leaves it.
from_the_package() {
	local host
	for host in $REAL_HOSTS; do dom0 "$host" 'cat >/root/xen-drbd.deb' <"$CACHE/debs/now/xen-drbd.deb" || fail "dom0-$host does not take the package"; done
	everywhere 'sh /root/checkout/symlinks.sh uninstall && dpkg -i /root/xen-drbd.deb && xen-drbd replace-block-drbd &&
		sed -i /migrate2/d /root/.ssh/authorized_keys && cp /root/corosync.conf.debian /etc/corosync/corosync.conf'
}

# The same without a cluster. The keys stay.
from_the_package_with_keys() {
	local host
	for host in $REAL_HOSTS; do dom0 "$host" 'cat >/root/xen-drbd.deb' <"$CACHE/debs/now/xen-drbd.deb" || fail "dom0-$host does not take the package"; done
	everywhere 'sh /root/checkout/symlinks.sh uninstall && dpkg -i /root/xen-drbd.deb && xen-drbd replace-block-drbd'
	for host in $REAL_HOSTS; do keys_name "$host" /usr; done
}

everywhere() { # command
	local host
	together "$(living)" 0 "$1"
	for host in $(living); do [ "${rcs[$host]}" = 0 ] || fail "dom0-$host: $1: ${outs[$host]}"; done
}

root_ssh_from() { # host
	on "$1" "[ -e /root/.ssh/id_ed25519 ] || ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub"
	gives 0
	everywhere "echo '${out##*$'\n'}' >>/root/.ssh/authorized_keys"
}

# Setup has just given them to every resource. An emulated Dom0 may miss DRBD's usual half second for a ping.
has_the_handlers() {
	[[ $out != *'put this into drbd.conf'* ]] || fail "setup has left drbd.conf to the operator"
	everywhere 'echo "global { usage-count no; } common { net { ping-timeout 30; } }" >/etc/drbd.d/global_common.conf && drbdadm adjust all && sync'
}

# The cluster has also heard from each Dom0 that its handlers are in force.
cluster_is_ready() { # host
	until_on "$1" "[ \$(cibadmin --query --scope nodes | grep -c 'xen-drbd-unprotected.*value=.(none)') = $(wc -w <<<"$REAL_HOSTS") ] || ! sleep 5" ||
		fail "the Dom0s do not tell the cluster of their handlers"
	until_on "$1" "xen-migrate status --fleet 2>&1 | grep -q '^Cluster: \(ready\|running\)'" || { on "$1" 'xen-migrate status --fleet'; fail "the cluster is not ready"; }
	on "$1" 'xen-migrate status --fleet'
}

# The fencer is ended, and its next start alone finds no CIB. /run/fencer.cursor is the end of the system log before that.
fencer_misses_the_cib() { # host
	dom0 "$1" 'sh -e' <<-'END' || fail "the fencer of dom0-$1 cannot be replaced"
		journalctl -q -n 1 --cursor-file=/run/fencer.cursor >/dev/null
		pid=$(pgrep -o -x pacemaker-fence)
		program=$(readlink "/proc/$pid/exe")
		mv "$program" "$program.real"
		printf '#!/bin/sh\nmv "$0.real" "$0"\nCIB_file=/nonexistent exec "$0"\n' >"$program"
		chmod 755 "$program"
		kill "$pid"
	END
}

# Each Dom0 gets a BMC that owns its QEMU, and all get the table.
bmcs_up() {
	local host table=
	declare -gA bmc_pids=() bmc_ports=()
	trap 'kill "${bmc_pids[@]}"' EXIT
	for host in $REAL_HOSTS; do
		bmc_ports[$host]=$((20000 + RANDOM % 12000))
		bmc_up "$host"
		table+="dom0-$host fence_ipmilan ip=10.0.2.2 ipport=${bmc_ports[$host]} lanplus=1 cipher=3 username=fence password=lab-only"$'\n'
	done
	for host in $REAL_HOSTS; do dom0 "$host" 'install -m 600 /dev/stdin /etc/xen/power-tab.txt' <<<"$table"; done
}

bmc_up() { # host
	"$here/bmc" "$1" "${bmc_ports[$1]}" >>"${log%.log}.bmc-$1" 2>&1 9>&- &
	bmc_pids[$1]=$!
}

bmc_down() { # host
	kill -KILL "${bmc_pids[$1]}"
	wait "${bmc_pids[$1]}" 2>/dev/null
	unset "bmc_pids[$1]"
}

# It keeps its power, and does nothing more.
hangs() { # host
	dom0 "$1" sync </dev/null
	kill -STOP "$(cat "$RUN/$1.pid")"
	say "(dom0-$1 hangs)"
}

is_hung() { grep -q '^State:.T' "/proc/$(cat "$RUN/$1.pid")/status"; } # host
is_off() { ! alive "$1"; } # host

# Saves the time at which the next domain is created there.
awaits_a_domain() { # host
	dom0 "$1" 'rm -f /root/created; setsid -f sh -c "xenstore-watch -n 2 @introduceDomain && date +%s.%N >/root/created" </dev/null >/dev/null 2>&1' </dev/null
}

domain_is_created() { # host
	until_on "$1" '[ -s /root/created ]' || { tells_of_the_cluster "$1"; fail "nothing starts on dom0-$1"; }
}

# In the log of Pacemaker 2 it ends with "(complete)", and in that of 3 with "(Done)".
FENCE_IS_COMPLETE='Operation .* targeting .*: OK ('
# The time of the last completed fence, by the clock of that Dom0.
LAST_FENCE="journalctl -q -o short-unix -t pacemaker-fenced | grep '$FENCE_IS_COMPLETE' | tail -n 1 | cut -d' ' -f1"

# Seconds from a time on that Dom0 to the creation.
created_after() { # host command-that-prints-the-time
	dom0 "$1" "echo \$(cat /root/created) \$($2)" </dev/null | awk '{ if (NF == 2) printf "%.1f", $1 - $2; else printf "unknown" }'
}

tells_of_the_cluster() { # host
	on "$1" "journalctl -q -o short-precise --no-pager | grep -E 'xen-drbd\\[|xen-migrate\\[|pacemaker-fenced|processor failed|sbd\\[' | cut -c8-200 | tail -n 40"
}

# Xen, DRBD and Pacemaker on each Dom0 that can answer, and what they have logged since the last call. All of the system log goes into a file.
shows_the_cluster() {
	local host hosts='' story=${log%.log}
	local state='xl list; drbdsetup status --verbose; drbdsetup events2 --now --statistics all; drbdadm get-gi all
		timeout 30 crm_mon -1 --exclude=all --include=dc,nodes,attributes,failures,fencing
		grep -s "" /run/xen-migrate/fences.json /var/lib/xen-migrate/host.json; true'
	for host in $(living); do is_hung "$host" || hosts+=" $host"; done
	[ ! -e "$JOURNAL" ] || cp "$JOURNAL" "$story.journal"
	[ -n "$hosts" ] || return 0
	REAL_LIMIT=120 together "$hosts" 0 "$state"
	told_together "$hosts" '(its state)'
	REAL_LIMIT=120 together "$hosts" 0 'journalctl -q --no-pager -o short-precise --cursor-file=/run/story.cursor'
	for host in $hosts; do
		outs[$host]=$(tee -a "$story.syslog-$host" <<<"${outs[$host]}" | grep -E 'drbd|xen-migrate|migrate2|pacemaker-fenced|processor failed' | cut -c8-260 | tail -n 80)
	done
	told_together "$hosts" '(its log)'
}
