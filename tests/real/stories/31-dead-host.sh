# A Dom0 with two domUs loses its power: one command starts both on the other one, and one command brings both home when it is back
# shellcheck shell=bash disable=SC2154
domus='web mail'
each new_domu a
listed a
loses_power a
until_on b '! drbdadm cstate r0 | grep -q "^Connected"' || fail "DRBD on dom0-b does not notice"
in_time b 'xen-migrate status --fleet'
gives 4 "If dom0-a is dead: xen-migrate failover dom0-a"
on b "xen-migrate failover ALL --host dom0-a --reason 'power supply burnt' --yes"
gives 0 "web is now running on dom0-b" "mail is now running on dom0-b" "2 of 2 domUs of dom0-a were started"
# Each has a second life here.
lives=2
each counts_on b
boots a
until_on b 'grep -c "ds:UpToDate/UpToDate" /proc/drbd | grep -qx 2' || fail "the disks of dom0-a do not catch up"
each expect_runs_on b
on b 'xen-migrate rebalance --yes'
gives 0 "web is now running on dom0-a" "mail is now running on dom0-a"
each expect_runs_on a
each options_shut
each record_is a none
each record_is b none
each beats_go_on a
