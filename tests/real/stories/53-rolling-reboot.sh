# The example playbook patches and reboots both Dom0s in turn, and the domU loses no beat
# shellcheck shell=bash disable=SC2154
example=$top/debian/examples/rolling-reboot.yml
passes_lint "$example"
has_an_upgrade
auto_starts
boots_by_itself a b
playbook -i dom0-a,dom0-b -u root "$example"
gives 0
[ "$rebooted" = ab ] || fail "each Dom0 should have rebooted once, dom0-a first: ${rebooted:-none}"
on_both 'dpkg-query -W -f "\${Version}" patched | grep -x 2 && xen-migrate status --exit-code'
expect_runs_on a
options_shut
record_is a none
record_is b none
beats_go_on a
