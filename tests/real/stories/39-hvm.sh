# An HVM domU with a network card and a CD goes to a Dom0 that autoballoons, outlives the login it came by, and is evacuated at shutdown
# Autoballoons: dom0-b
# shellcheck shell=bash disable=SC2154
hvm_config 96
# Dom0 does not take back by itself what it has given to the domU of an earlier story.
on b 'xl mem-set Domain-0 $(($(xl list Domain-0 | awk "NR == 2 { print \$3 }") + $(xl info free_memory) - 40))m'
has_iso a
auto_starts
on a 'xen-migrate migrate web'
gives 3 "no changes made" "$ISO"
has_iso b
on b 'xl info free_memory'
[ "$out" -lt 100 ] || fail "dom0-b need not balloon for it"
moves_to b 'xen-migrate migrate web'
logins_end b
beats_go_on b
evacuates b
shuts_down b
gives 0 "web is now running on dom0-a"
counts_on a
comes_up b
expect_runs_on a
options_shut
record_is a none
record_is b none
