# shellcheck shell=bash
# The events of the random story. A command may be refused or fail; what counts is that no domU is harmed.

# Leaves one of the words in $drawn. bash's own RANDOM differs between its versions.
draw() { # word…
	local words=("$@")
	dice=$(((dice * 1103515245 + 12345) % 2147483648))
	drawn=${words[dice / 65536 % $#]}
}

random_events() { # seed count
	local dice=$1 drawn number begin events
	# Something has happened since the operator last looked.
	local has_news=
	say "REAL_SEED=$1 REAL_EVENTS=$2"
	survey
	for number in $(seq "$2"); do
		mapfile -t events < <(possible_events)
		draw "${events[@]}"
		say "--- event $number: $drawn"
		begin=$EPOCHREALTIME
		# shellcheck disable=SC2086
		event_$drawn
		survey
		each is_unharmed
		echo "event $(since "$begin")" >>"$figures"
	done
}

weighted() { for _ in $(seq "$1"); do echo "${*:2}"; done; } # weight event…

# One line for each chance. A failure is less likely where something is broken already, and one Dom0 always stays on.
possible_events() {
	local host peer domu failure=1
	if is_everything_up; then failure=2; fi
	for host in a b c; do
		if ! alive $host; then
			weighted 6 return $host
			continue
		fi
		if [ "$(living)" != $host ]; then weighted $failure power_failure $host; fi
		if [ -n "$has_news" ]; then weighted 2 advice $host; fi
		if is_everything_up && ! all_at_home; then weighted 1 rebalance $host; fi
		for peer in $(peers_of $host); do
			if is_cut $host "$peer"; then
				weighted 3 mend $host "$peer"
			elif [[ $host < $peer ]] && alive "$peer"; then
				weighted $failure cut $host "$peer"
			fi
		done
	done
	for domu in $domus; do possible_events_of_domu; done
}

possible_events_of_domu() {
	local host peer home=${home_of[$domu]} weight=5
	# While a cable is cut, most are refused.
	if is_cut a b || is_cut a c || is_cut b c; then weight=1; fi
	host=$(hosts_running "$domu")
	if [ -z "$host" ]; then
		for peer in $(living); do
			if [ -n "$has_news" ]; then weighted 12 advice "$peer"; fi
		done
		return
	fi
	if is_everything_up; then weighted 5 power_failure "$host"; fi
	for peer in $(peers_of "$host"); do
		# A visitor can only go home, unless its home is dead.
		if [ "$host" != "$home" ] && [ "$peer" != "$home" ] && alive "$home"; then continue; fi
		if reaches "$host" "$peer"; then weighted $weight migration "$domu" "$host" "$peer"; fi
		if is_everything_up; then weighted 1 cut_migration "$domu" "$host" "$peer"; fi
	done
}

event_migration() { # domU source target
	about "$1"
	on "$2" "xen-migrate migrate $1 dom0-$3"
	if [ "$rc" = 0 ]; then runs_only_on "$3"; else has_news=yes; fi
}

event_cut_migration() { # domU source target
	about "$1"
	cut_at_the_handover "$2" "$3"
	has_news=yes
}

event_power_failure() { # host
	power_fails "$1"
	has_news=yes
}

event_return() { # host
	if [ -n "$needs_cables" ]; then mend_cables; fi
	power_returns "$1"
	if is_everything_up; then needs_cables=; fi
	has_news=yes
}

event_cut() { # host host
	cable "$1" "$2" down
	has_news=yes
}

event_mend() { # host host
	cable "$1" "$2" up
	has_news=yes
}

# The failovers come from here.
event_advice() { # host
	follow_status "$1"
	if [ "$rc" = 0 ]; then replicas_agree; fi
	has_news=
}

event_rebalance() { # host
	types_and_follows "$1" 'xen-migrate rebalance --yes'
	if [ "$rc" = 0 ]; then replicas_agree; fi
}

everything_returns() {
	local host off=()
	mend_cables
	for host in a b c; do alive $host || off+=("$host"); done
	if [ ${#off[@]} -gt 0 ]; then power_returns "${off[@]}"; fi
}
