# With fencing, the domU reboots while its standby has no power, and again after a failover: it comes back both times
# shellcheck shell=bash disable=SC2154
file_fences
new_domu a
loses_power b
is_alone a
reboots_as_primary_on a
comes_up b
expect_runs_on a
loses_power a
is_alone b
on b 'xl create /etc/xen/web.cfg'
gives 3 "disk r0 refused for web: dom0-a unreachable" "If dom0-a is dead: xen-migrate failover web"
idle b
on b "xen-migrate failover web --reason 'power supply burnt' --yes --accept-old-data"
gives 0 "web is now running on dom0-b"
lives_again b
reboots_as_primary_on b
comes_up a
expect_runs_on b
# A shutdown releases the disk.
on b 'xl shutdown --wait web'
gives 0
until_on b 'drbdadm role r0 | grep -q ^Secondary' || fail "r0 stays Primary after the shutdown"
