# A busy guest on 8 Mbit/s: --timeout, a --max-pause that cannot hold, a cap after kill -9, and its pause without a limit
# shellcheck shell=bash disable=SC2154

watch_ticks
busy_domu "$TICKS & $REWRITES"
slow_link 8mbit

on a 'xen-migrate migrate web --timeout 10s'
gives 1 "not finished within --timeout" "web is still running on dom0-a"
on a 'xl sched-credit2 -d web -c 90 && xen-migrate migrate web -v --max-pause 100ms'
gives 1 "Migration cancelled" "web is still running on dom0-a"
cap_is a 90
counts_on a

tool_starts a 'xen-migrate migrate web --max-pause 1s'
until_on a 'grep -q Slowing /root/tool.out' || fail "the guest is not slowed"
quietly a 'kill -9 $(pidof xen-migrate) $(pgrep -f "[s]end-stream")'
tool_ends
on a 'xen-migrate recover web'
gives 0
cap_is a 90
expect_runs_on a
options_shut
beats_go_on a

began=$EPOCHREALTIME
on a 'xl sched-credit2 -d web -c 0 && xen-migrate migrate web'
gives 0 "paused"
counts_on b
say "without a limit, between ticks at the move and at most: $(tick_gaps "$began") s"
