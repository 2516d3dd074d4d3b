# A pair with a qdevice and no power switch loses each network, the qdevice, the standby and the home. Nobody types anything
# Needs: three Dom0s, DRBD 8.4, systemd
# shellcheck shell=bash disable=SC2154
look() { in_the_pair shows_the_cluster; }

spends_the_pair
in_the_pair from_the_package
root_ssh_from b
third_runs_qnetd
two_networks
boots_by_itself a b
mirrored_domu web a b
on b 'xen-migrate setup ALL --cluster --qdevice dom0-c --install'
gives 0 'The cluster is running' "Xen's watchdog is used on" 'consensus: 2000' stonith-watchdog-timeout=34
in_the_pair has_the_handlers
pair_is_whole

if [ "${REAL_ONLY_DEATHS:-}" = yes ]; then
	writes_on a
else
	say "--- the switch is away for 90 s, and with it the qdevice"
	on c 'ip link set xenbr0 down; sleep 90; ip link set xenbr0 up'
	pair_is_whole
	writes_on a

	say "--- DRBD's cable is away for 90 s"
	on b 'ip link set eth1 down; sleep 90'
	writes_on a
	on b 'ip link set eth1 up'
	pair_is_whole

	say "--- the qdevice is away"
	on c 'ip addr del 192.0.2.3/24 dev xenbr0; sleep 70'
	on b 'xen-migrate status --fleet'
	gives 0 qdevice
	writes_on a
	on c 'ip addr add 192.0.2.3/24 dev xenbr0'
	pair_is_whole
	came_up_on a
	writes_are_on a b
fi

say "--- the standby loses its power"
outlives a b
came_up_on a
look
"$here/up" b 9>&- || fail "dom0-b does not boot"
listen_to b
pair_is_whole

say "--- the home loses its power"
outlives b a
came_up_on a b
nobody_at_work
on b 'xen-migrate status --fleet; xen-migrate history web'
gives 0 'by Pacemaker'
look
