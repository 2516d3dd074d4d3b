# phy: disk, kill -9 of the program in mid-transfer: xl finishes, and the source is demoted without a person; then the domU reboots there
# shellcheck shell=bash disable=SC2154
new_domu a phy
tool_starts a 'xen-migrate migrate web'
mid_transfer a
quietly a 'pkill -9 -x xen-migrate'
tool_ends
[ "$rc" = 137 ] || fail "it was not killed"
until_on a '! pgrep -f "^/usr/lib/xen-[0-9.]*/bin/xl .*migrate " >/dev/null' || fail "xl does not end"
expect_runs_on b
on a 'xen-migrate recover'
gives 0 "running on dom0-b"
options_shut
record_is a "away dom0-b"
reboots_as_primary_on b
expect_runs_on b
