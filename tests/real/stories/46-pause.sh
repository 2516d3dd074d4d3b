# On 8 Mbit/s with --max-pause: three pauses of an idle guest and three of a busy one, as reported and as the guest ticks, and block-drbd's share
# shellcheck shell=bash disable=SC2154
# The times are for a person to judge, like all times here.

limit=2500ms

# Each has a list of seconds for the idle guest and for the busy one.
declare -A reported at_the_move longest between_beats script
measure() { # idle|busy, a|b where the domU is then, verb
	local begin=$EPOCHREALTIME caps change most
	on a "xen-migrate $3 web -v --max-pause $limit"
	gives 0 "paused"
	reported[$1]+=" $(sed -n 's/.*, paused \([0-9.]*\) s).*/\1/p' <<<"$out")"
	caps=$(sed -n 's/.* has \([0-9]*\) % of a CPU.*/\1/p' <<<"$out" | xargs)
	[ "$1" = busy ] || [ -z "$caps" ] || fail "an idle guest was slowed"
	[ "$1" = idle ] || [ -n "$caps" ] || fail "the busy guest needed no slowing, so nothing was shown"
	counts_on "$2"
	cap_is "$2" 0
	read -r change most < <(tick_gaps "$begin")
	[ "$change" != 0.0 ] || fail "the guest has not ticked on both Dom0s"
	at_the_move[$1]+=" $change"
	longest[$1]+=" $most"
	between_beats[$1]+=" $(last_pause)"
	quietly "$2" 'grep ^add /run/script.times | tail -1'
	script[$1]+=" $(awk '{ printf "%.2f", $3 - $2 }' <<<"$out")"
	say "$1: paused ${reported[$1]##* } s; between ticks $change s at the move, $most s at most; block-drbd add ${script[$1]##* } s; caps: ${caps:-none}"
}

compare() { # what, the idle guest's list, the busy one's
	local idle busy
	idle=$(median "$2") busy=$(median "$3")
	say "$1: idle $idle s, busy $busy s, ratio $(awk -v a="$busy" -v b="$idle" 'BEGIN { printf "%.2f", a / b }') (of$2 and$3)"
}

watch_ticks
timed_script a
timed_script b
busy_domu "$TICKS"
slow_link 8mbit
measure idle b migrate
measure idle a reverse
measure idle b migrate
on a 'xen-migrate stop web'
gives 0

busy_domu "$TICKS & $REWRITES"
lives=2
on a 'xen-migrate start web'
gives 0
measure busy b migrate
measure busy a reverse
measure busy b migrate

compare "reported pause" "${reported[idle]}" "${reported[busy]}"
compare "between ticks at the move" "${at_the_move[idle]}" "${at_the_move[busy]}"
compare "longest time between ticks, also while it is slowed" "${longest[idle]}" "${longest[busy]}"
compare "between writes to the disk at the move" "${between_beats[idle]}" "${between_beats[busy]}"
say "block-drbd add: $(median "${script[*]}" 2) s (of${script[idle]}${script[busy]})"
