# The domU reboots under the old block-drbd while its standby still looks: for some seconds it is nowhere, and its standby leaves it alone
# shellcheck shell=bash disable=SC2154
old_script a
started_at_home
quietly b 'rm -f /var/log/xen/xl-web.log*'
on b 'xen-drbd-auto status'
gives 0 "daemon: waiting"
reboots_on a
say "what dom0-b saw of it:"
on b 'xen-drbd-auto explain web'
gives 0 "may be rebooting on its peer"
on b 'ls /var/log/xen/xl-web.log'
[ "$rc" != 0 ] || fail "it was created on dom0-b as well"
expect_runs_on a
options_shut
beats_go_on a
