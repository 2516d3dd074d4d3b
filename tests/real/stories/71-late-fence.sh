# The standby dies with its BMC, and one typed failover ends the stall. The domU restarts, also after a reboot, and later fails over by itself
# Needs: BMCs
# shellcheck shell=bash disable=SC2154
: "${REAL_STALL:=600}"
# No command here moves memory.
REAL_LIMIT=$((REAL_PATIENCE * 2))
# The boot starts the domU before listen_to could ask Xen for its words.
export REAL_XEN_OPTIONS=guest_loglvl=all
# Any failure shows this too.
look() { shows_the_cluster; }

spends_the_pair
from_the_package
root_ssh_from b
bmcs_up
everywhere 'rm /etc/xen/web.cfg && sed -i "1a startup { wfc-timeout 10; degr-wfc-timeout 5; outdated-wfc-timeout 5; }" /etc/drbd.d/r[01].res'
boots_by_itself a b
install_small_kernel || fail "the small domU cannot be built"
: >"$JOURNAL"
listen_to a
listen_to b
small_config web drbd:r0,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web'
gives 0
writes_on a

say "--- the cluster is set up beside the running domU"
on b 'xen-migrate setup ALL --cluster --install'
gives 0
has_the_handlers
cluster_is_ready b
look

say "--- the standby loses its power, and so does its BMC"
bmc_down b
loses_power b
typed_at=$((SECONDS + REAL_STALL))
until_on a "grep -q '^ 0: .* ro:Primary/Unknown .* s[-a][-p]' /proc/drbd" || fail "DRBD does not suspend the writes"
look
sleep $((typed_at > SECONDS ? typed_at - SECONDS : 0))
on a 'xen-migrate status --fleet'
look
# So no write was confirmed during the stall.
writes_are_on b

say "--- one typed failover ends the stall"
begin=$EPOCHREALTIME
on a "xen-migrate failover ALL --host dom0-b --fleet --reason 'no power' --yes"
gives 0
writes_on a
say "from the command to two more writes: $(since "$begin") s"
until_on a "crm_mon --output-as=xml | grep -q '<node name=.dom0-b. .* unclean=.false' || ! sleep 5" || fail "the cluster still waits for its fence"
look

say "--- the domU is stopped and started"
on a 'xen-migrate stop web'
gives 0
look
on a 'xen-migrate start web'
gives 0
writes_on a
came_up_on a a

say "--- the survivor reboots"
# As xendomains would.
shut_down_on a
look
shuts_down a
boots_alone a
listen_to a
writes_on a
came_up_on a a a
writes_are_on a
on a 'xen-migrate status --fleet'
look

say "--- the standby returns"
bmc_up b
boots_alone b
listen_to b
roles a
# The emulation is too slow to ask the switches while the cluster forms, so they are asked again.
until_on a "[ -e /run/xen-migrate/switches.json ]" || fail "dom0-a does not ask its switches"
until_on b "[ -e /run/xen-migrate/switches.json ]" || fail "dom0-b does not ask its switches"
on b 'xen-migrate check'
on a 'xen-migrate check'
cluster_is_ready b
until_on b "notes=\$(cibadmin --query --scope nodes) && [[ \$notes != *xen-drbd-old-data-r0* ]] || ! sleep 5" || fail "its data still counts as old"
runs_only_on a
writes_are_on a b
replicas_agree r0
look

say "--- the standby's fencer starts without the configuration, as after a slow boot"
until_on b '[ ! -e /run/xen-migrate/restarted-fencer ]' || fail "a restart at its boot has not helped"
fencer_misses_the_cib b
until_on b "journalctl -q --cursor-file=/run/fencer.cursor | grep -q 'fencer .* is restarted' || ! sleep 5" || fail "its fencer is not restarted"
cluster_is_ready b
look

say "--- the home hangs, and nobody types anything"
awaits_a_domain b
hangs a
begin=$EPOCHREALTIME
eventually is_off a || fail "nobody switches dom0-a off"
say "from the hang until it is off: $(since "$begin") s"
domain_is_created b
writes_on b
say "from the hang to two more writes: $(since "$begin") s; from the fence to the domain: $(created_after b "$LAST_FENCE") s"
came_up_on a a a b
survey
judge_small
nobody_at_work
on b 'xen-migrate status --fleet; xen-migrate history web'
gives 0 'by Pacemaker'
look
