# shellcheck shell=bash
# More words for stories: what Xen and DRBD show on all Dom0s that are on, and whether connected disks are equal. For DRBD 8.4 and 9.

# What `xl list` and `drbdsetup events2` printed at the last survey, for each Dom0. It is empty for one that is off.
declare -A seen

survey() {
	local host hosts
	hosts=$(living)
	seen=([a]='' [b]='' [c]='')
	together "$hosts" 0 'xl list && drbdsetup events2 --now --statistics all'
	for host in $hosts; do
		[ "${rcs[$host]}" = 0 ] || fail "dom0-$host does not show its state: ${outs[$host]}"
		seen[$host]=${outs[$host]}
	done
}

shows() { grep -qE -e "$2" <<<"${seen[$1]}"; } # host pattern

# The first Dom0 replicates to the second, and calls its disk whole. DRBD 8.4 has no name for its only peer.
replicates() { # resource host host
	local peer=
	if has_drbd9; then peer="conn-name:dom0-$3 "; fi
	shows "$3" "^exists resource name:$1 " || return 1
	shows "$2" "^exists peer-device name:$1 .*$peer.*replication:Established peer-disk:(UpToDate|Consistent)"
}

# The current UUID, without the bit that tells the role.
generation() { # resource host
	local uuids
	uuids=$(dom0 "$2" "drbdadm get-gi $1" </dev/null) && [[ $uuids =~ ^[0-9A-F]{16}: ]] || return 1
	printf '%016X' $((0x${uuids:0:16} & ~1))
}

# Prints how two disks differ, and fails if they do.
compare_disks() { # resource host host
	local first second kib
	if ! first=$(generation "$1" "$2") || ! second=$(generation "$1" "$3") || [ "$first" != "$second" ]; then
		echo "generations ${first:-unknown} and ${second:-unknown}"
		return 1
	fi
	kib=$(sed -n "s/^exists device name:$1 .* size:\([1-9][0-9]*\).*/\1/p" <<<"${seen[$2]}")
	cmp -n "${kib:?}K" "$(disk_file "$2" "$1")" "$(disk_file "$3" "$1")"
}

# Leaves in $found what was compared, or the first difference.
compare_connected_disks() { # resources
	local r pair first second difference
	survey
	found=
	for r in $1; do
		for pair in ab ac bc; do
			first=${pair:0:1} second=${pair:1}
			replicates $r "$first" "$second" && replicates $r "$second" "$first" || continue
			if ! difference=$(compare_disks $r "$first" "$second" 2>&1); then
				found="$r on dom0-$first and dom0-$second: $difference"
				return 1
			fi
			found+=" $r:$first=$second"
		done
	done
}

# Connected disks have one generation and the same contents. A write may be on its way, so a difference has to last.
replicas_agree() { # [resource]
	local found
	for _ in 1 2 3 4 5; do
		if compare_connected_disks "${1:-r0 r1}"; then
			say "equal in generation and contents:${found:- no disks are connected}"
			return
		fi
		sleep 1
	done
	fail "CONNECTED DISKS DIFFER: $found"
}
