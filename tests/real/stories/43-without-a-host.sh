# After a failover the survivor boots alone twice, and starts the domU each time; the dead Dom0 comes back, and gets it home
# shellcheck shell=bash disable=SC2154
file_fences
new_domu a
listed a
loses_power a
is_alone b
on b "xen-migrate failover ALL --host dom0-a --reason 'power supply burnt' --yes"
gives 0 "web is now running on dom0-b" "dom0-a counts as dead until it answers"
lives_again b
for _ in 1 2; do
	loses_power b
	boots b
	decides b started
	lives_again b
done
on b 'xen-migrate status'
gives 0 "dom0-a counts as dead on dom0-b" "power supply burnt"
comes_up a
on b 'xen-migrate rebalance --yes'
gives 0 "web is now running on dom0-a"
on b 'grep -F "dead_hosts\": []" /var/lib/xen-migrate/host.json'
gives 0
expect_runs_on a
two_primaries forbidden
beats_go_on a
