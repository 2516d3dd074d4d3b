# The link is cut under two writing domUs, and their home loses its power: one command starts both, one ends the split brain, and one brings them home
# shellcheck shell=bash disable=SC2154
domus='web mail'
root_ssh
each new_domu a
listed a
on a 'xen-migrate check --sync'

link a down
for host in a b; do
	until_on $host '! grep -q cs:Connected /proc/drbd' || fail "DRBD on dom0-$host does not notice the cut"
done
# These writes reach only dom0-a.
each counts_on a
loses_power a

on b 'xen-migrate status --fleet'
gives 4 "If dom0-a is dead: xen-migrate failover dom0-a"
on b 'xen-migrate failover dom0-a --dry-run'
gives 0 "No changes made (dry run)."
on b "xen-migrate failover dom0-a --reason 'power supply burnt' --yes"
gives 0 "web is now running on dom0-b" "mail is now running on dom0-b" "2 of 2 domUs of dom0-a were started"
lives=2
each counts_on b

# The failover has given up what the domU wrote behind the cut link, so it says those numbers again. They leave the log of dom0-a,
# or the judge would take them for a domU that ran twice.
gives_up_its_last_beats() {
	local log=/var/log/xen/console/guest-$domu.log found
	quietly b "tr -d '\\r' <$log | sed -n 's/^up, last beat on disk: //p'"
	found=$out
	[[ $found =~ ^[0-9]+$ ]] || fail "$domu has not come up once on dom0-b: $found"
	[ "$(last_beat a)" -gt "$found" ] || fail "$domu has written nothing behind the cut link"
	quietly a "tr -d '\\0' <$log | awk '!(/^beat / && \$2 + 0 > $found)' >/root/kept && cat /root/kept >$log"
	gives 0
}
boots a
each gives_up_its_last_beats
until_on b 'dmesg | grep -c "Split-Brain detected" | grep -qv "^[01]$"' || fail "DRBD has not found two split brains"
eventually dom0 b 'xen-migrate status --fleet 2>&1 | grep -c "StandAlone$" | grep -qx 2' </dev/null || fail "status does not show both as StandAlone"

on b 'xen-migrate rebalance --yes'
gives 1 "Split brain." "If dom0-b has the data to keep: xen-migrate recover ALL --keep dom0-b"
on b 'xen-migrate recover ALL --keep dom0-a --yes'
gives 3 "shut web down on dom0-b first" "No changes made."
on b 'xen-migrate recover ALL --keep dom0-b --yes'
gives 0 "web: all replicas get the data of dom0-b." "mail: all replicas get the data of dom0-b."
on b 'xen-migrate rebalance --yes'
gives 0 "web is now running on dom0-a" "mail is now running on dom0-a"
each expect_runs_on a
each options_shut
each record_is a none
each record_is b none
each beats_go_on a
