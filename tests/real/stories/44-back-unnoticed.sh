# The dead Dom0 comes back unnoticed and takes the domU; the survivor boots behind a cut link, and starts nothing
# shellcheck shell=bash disable=SC2154
new_domu a
listed a
loses_power a
is_alone b
on b "xen-migrate failover web --reason 'power supply burnt' --yes"
gives 0 "dom0-a counts as dead until it answers"
lives_again b
on b 'xl shutdown --wait web'
gives 0
until_on b 'drbdadm role r0 | grep -q ^Secondary' || fail "r0 stays Primary after the shutdown"
comes_up a
on a 'xl create /etc/xen/web.cfg'
gives 0
lives_again a
link a down
# No program has noticed the return, so only DRBD's metadata can tell.
on b 'grep -A2 dead_hosts /var/lib/xen-migrate/host.json | grep -q dom0-a'
gives 0
loses_power b
boots b
decides b wait
on b 'xl create /etc/xen/web.cfg'
gives 3 "dom0-a was called dead, but DRBD r0 may have been connected to it since"
idle b
link a up
expect_runs_on a
beats_go_on a
