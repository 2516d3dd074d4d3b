# On 8 Mbit/s: the pause of an idle guest, and of a busy one with --max-pause; a limit that cannot hold, --timeout, and a cap after kill -9
# shellcheck shell=bash disable=SC2154
# The times are for a person to judge, like all times here.

# The gaps in the heartbeat, for each name.
declare -A gaps
moves_and_pauses() { # name, a|b where the domU is then, command
	on a "$3"
	gives 0 "paused"
	local reported
	reported=$(grep -o 'paused [0-9.]* s' <<<"$out")
	counts_on "$2"
	gaps[$1]+=" $(last_pause)"
	say "$1: $reported, and $(last_pause) s between two beats"
}

new_domu a
slow_link 8mbit
moves_and_pauses idle b 'xen-migrate migrate web --max-pause 3s'
! grep -q Slowing <<<"$out" || fail "an idle guest was slowed"
moves_and_pauses idle a 'xen-migrate reverse web'
moves_and_pauses idle b 'xen-migrate migrate web'
on a 'xen-migrate stop web'
gives 0

# It rewrites 6 MB that cannot be compressed, again and again.
busy_domu 'dd if=/dev/urandom of=/a bs=1M count=1; while :; do for n in 0 1 2 3 4 5; do dd if=/a of=/b bs=1M seek=$n conv=notrunc; done; done 2>/dev/null'
lives=2
on a 'xen-migrate start web'
gives 0
moves_and_pauses unbounded b 'xen-migrate migrate web -v'
moves_and_pauses busy a 'xen-migrate reverse web -v --max-pause 3s'
cap_is a 0
moves_and_pauses busy b 'xen-migrate migrate web -v --max-pause 3s'
cap_is b 0
moves_and_pauses busy a 'xen-migrate reverse web -v --max-pause 3s'
say "median time between two beats: idle $(median "${gaps[idle]}") s, busy $(median "${gaps[busy]}") s, busy without a limit${gaps[unbounded]} s"

on a 'xen-migrate migrate web --timeout 10s'
gives 1 "not finished within --timeout" "web is still running on dom0-a"
on a 'xl sched-credit2 -d web -c 90 && xen-migrate migrate web -v --max-pause 100ms'
gives 1 "Migration cancelled" "web is still running on dom0-a"
cap_is a 90
counts_on a

tool_starts a 'xen-migrate migrate web --max-pause 3s'
until_on a 'grep -q Slowing /root/tool.out' || fail "the guest is not slowed"
quietly a 'kill -9 $(pidof xen-migrate) $(pgrep -f "[s]end-stream")'
tool_ends
on a 'xen-migrate recover web'
gives 0
cap_is a 90
expect_runs_on a
options_shut
beats_go_on a
