# shellcheck shell=bash
# More words for stories with three Dom0s: an operator who types what the program advises, and nothing else. Where advice has a
# condition, the operator knows the truth.

ADVICE='^ *(Fix|Then|If [^:]*[^:)])( \(on dom0-([abc])\))?: ((xen-migrate|xen-drbd-auto|xl|drbdadm) .*)$'
# The commands of the program that were typed on advice since the operator last looked. Advice that goes in a circle is not followed.
typed=
# A failover has warned that the dead Dom0 must stay off until it can reach the others.
needs_cables=

# With everything on and plugged in, follows the advice until each domU runs at home on three replicas.
put_in_order() { # host
	for _ in 1 2 3 4 5; do
		drbd_settles
		follow_status "$1"
		if [ "$rc" = 0 ] && all_at_home; then return; fi
		types_and_follows "$1" 'xen-migrate rebalance --yes'
	done
	fail "the advice does not put everything in order"
}

all_at_home() {
	local domu resources
	for domu in $domus; do
		resources=${disks_of[$domu]}
		[ "$(hosts_running "$domu")" = "${home_of[$domu]}" ] && is_fully_replicated || return 1
	done
}

follow_status() { types_and_follows "$1" 'xen-migrate status --fleet --exit-code'; } # host

# Leaves the $rc of that first command.
types_and_follows() { # host command
	typed=
	on "$1" "$2"
	follow "$1" "$out" 3
}

follow() { # host output depth
	local rc out line lines when host command applies=no subject=$domu
	mapfile -t lines <<<"$2"
	for line in "${lines[@]}"; do
		subject=$(domu_named_in "$line" || echo "$subject")
		[[ $line =~ $ADVICE ]] || continue
		when=${BASH_REMATCH[1]} host=${BASH_REMATCH[3]:-$1} command=${BASH_REMATCH[4]}
		case $when in
		Fix) applies=yes ;;
		If*) if is_true "${when#If }" "$host" "$subject"; then applies=yes; else applies=no; fi ;;
		esac
		if [ $applies = yes ] && alive "$host"; then type_advice "$host" "$command" "$3"; fi
	done
}

domu_named_in() { # text
	local domu
	for domu in $domus; do
		if grep -qwE "$domu|${disks_of[$domu]}" <<<"$1"; then
			echo "$domu"
			return
		fi
	done
	return 1
}

type_advice() { # host command depth
	local command=${2//\'...\'/seen}
	case $command in
	*--reason* | *--power-off* | *--not-dead*) ;;
	*' failover '*) command+=' --reason seen' ;;
	esac
	case $command in
	*' status'*) return ;;
	*--yes*) ;;
	*' failover ALL'* | *' failover dom0-'* | *' --keep '* | *' rebalance') command+=' --yes' ;;
	esac
	if [[ $command == xen-* ]]; then
		[[ $typed != *"[$1 $command]"* ]] || return 0
		typed+="[$1 $command]"
	fi
	case $command in
	*' failover '*) fails_over "$1" "$command" ;;
	*' --keep '*)
		root_ssh_from "$1"
		on "$1" "$command"
		;;
	*) on "$1" "$command" ;;
	esac
	drbd_settles
	each is_unharmed
	if [[ $rc = 0 && $command != *--keep* && $command =~ ^xen-migrate\ (failover|recover)\ (web|mail) ]]; then replicas_agree "${disks_of[${BASH_REMATCH[2]}]}"; fi
	if [ "$3" -gt 0 ]; then follow "$1" "$out" $(($3 - 1)); fi
}

# A warning gives up the last writes that the disk here lacks: all of them if it calls the data older, else those made on a dead Dom0.
fails_over() { # host command
	local domu said writer number life
	local -A lacking
	for domu in $domus; do
		if [ -z "$(hosts_running "$domu")" ]; then lacking[$domu]=$(ledger "$domu" tail "$(disk_file "$1" "${disks_of[$domu]}")"); fi
	done
	on "$1" "$2"
	[[ $rc != [234] ]] || return 0
	said=$(tr -s ' \n' ' ' <<<"$out")
	if [[ $said == *'until the link works'* ]]; then needs_cables=yes; fi
	for domu in "${!lacking[@]}"; do
		[[ -n ${lacking[$domu]} && $said == *"$domu is now running"* ]] || continue
		while read -r writer number life; do
			if [[ $said == *'older than'* ]] || { [[ $said == *'link was lost will be lost'* ]] && ! alive "$writer"; }; then
				echo "$writer $domu given-up $number $life" >>"$JOURNAL"
			fi
		done <<<"${lacking[$domu]}"
	done
}

# --- the truth

is_true() { # condition host-of-the-command domU
	local domu=$3 resources=${disks_of[$3]} named host pattern running
	survey
	named=$(grep -o 'dom0-[abc]' <<<"$1" | cut -c6 | xargs)
	host=${named:-$2}
	host=${host%% *}
	running=$(hosts_running "$domu")
	pattern=$(sed -E 's/dom0-[abc](, dom0-[abc])*/HOST/g; s/\b(web|mail|r[01])\b/it/g' <<<"$1")
	case $pattern in
	*', and that is resolved') false ;;
	'only HOST is dead') ! alive "$host" && [ "$(living | wc -w)" = 2 ] ;;
	'HOST is dead'* | 'HOST are all dead'* | 'HOST is switched off')
		for host in $named; do ! alive "$host" || return 1; done
		;;
	'its host is dead') [ -z "$running" ] && ! alive "$(last_writer)" ;;
	'HOST is reachable again' | 'HOST is up again') reaches "$2" "$host" ;;
	'that is resolved') is_everything_up ;;
	'it is StandAlone again' | 'that does not help') is_standalone a || is_standalone b || is_standalone c ;;
	'HOST has the data to keep' | 'HOST has the disk to keep' | 'HOST has the best data that is left') [ "$host" = "$(keeper)" ] ;;
	'the changes of '*' can be discarded')
		[ "$host" != "$(keeper)" ] && ! replicates "$resources" "$host" "$(keeper)"
		;;
	*' has no changes that you need' | 'the domain on HOST is the wrong one' | 'it on HOST is the wrong domain') [ "$host" != "$(keeper)" ] ;;
	*'the disk of HOST is sound' | 'its data is not newer') ledger "$domu" holds "$(disk_file "$host" "$resources")" >/dev/null ;;
	'it has certainly not run on another host since') has_latest_memory "$host" ;;
	'it--migratedaway on HOST is the wrong domain') ! has_latest_memory "$host" ;;
	'it has, or you are unsure') ! has_latest_memory "$host" && [ "$running" != "$host" ] ;;
	'it is running only here' | 'it is running there') [ -n "$running" ] && [ "$running" != "$host" ] ;;
	'it should run' | 'they should run' | 'it should run here' | *' should run at home' | 'it should go home' | *' last writes may be lost') true ;;
	'the resync is over' | 'it does not arrive' | 'it stays paused' | 'it was not paused on purpose' | 'a start was interrupted') true ;;
	'it is not being saved or migrated by hand' | 'nothing uses it' | 'it is over' | 'the maintenance is over'* | *' stays up' | 'it--incoming on HOST is the wrong domain') true ;;
	'its home is another host' | 'its console is of no more use' | 'its memory need not be examined') true ;;
	'you do not keep it as a backup' | 'the resync has finished' | 'the disk is in order') true ;;
	'it was only disconnected by hand' | 'the newer data cannot be rescued' | 'the disk has been replaced') false ;;
	'you can log in to HOST another way'* | 'only a paused '* | 'it is running on both hosts' | 'it should be off') false ;;
	'that is wrong' | 'HOST is gone' | 'a restart is acceptable' | 'its home is here' | 'it was removed on purpose') false ;;
	*)
		say "(not followed, for operator.sh does not know the condition: $pattern)"
		false
		;;
	esac
}

is_everything_up() { reaches a b && reaches a c && reaches b c; }
is_standalone() { shows "$1" "name:$resources .*connection:StandAlone"; } # host
last_writer() { grep " $domu beat " "$JOURNAL" | tail -1 | cut -c1; }
has_latest_memory() { [ -z "$(hosts_running "$domu")" ] && [ "$(last_writer)" = "$1" ]; } # host

# The Dom0 with the data to keep.
keeper() { hosts_running "$domu" | grep . || last_writer; }
