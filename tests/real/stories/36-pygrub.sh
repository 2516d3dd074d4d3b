# pygrub: the other Dom0 cannot start the domU after pygrub has let go of its disk; there, a reboot, and back
# shellcheck shell=bash disable=SC2154
pygrub_config
resources='r0 r1'
quietly b 'cp /etc/xen/web.cfg /etc/xen/drbd-auto/'
# xl is stopped when pygrub's disk is detached, and the domU's disks are not yet attached.
create_until_the_gap() {
	tool_starts a 'xl create /etc/xen/web.cfg'
	quietly a "for _ in \$(seq $((REAL_PATIENCE * 20))); do
		grep -qs bootloader /run/xen-migrate/disk-r1.json && exec pkill -STOP -x xl
		sleep 0.05; done; exit 1"
	gives 0
	on a 'drbdadm role r0; drbdadm role r1'
	gives 0 Secondary/Secondary Primary/Secondary
}
create_until_the_gap
on a 'pkill -9 -x xl'
until_on a 'drbdadm role r1 | grep -q ^Secondary' || fail "r1 stays Primary although its xl is gone"
on a 'xl destroy web'
gives 0
create_until_the_gap
on b 'xen-drbd-auto start web'
gives 3 "r1 is Primary on dom0-a"
on b 'xl create /etc/xen/web.cfg'
gives 3 "disk r1 refused: DRBD r1 is Primary on dom0-a"
quietly a 'pkill -CONT -x xl'
tool_ends
gives 0
: >"$figures"
born=yes
counts_on a
expect_runs_on a
moves_to b 'xen-migrate migrate web'
reboots_as_primary_on b
expect_runs_on b
moves_to a 'xen-migrate reverse web'
