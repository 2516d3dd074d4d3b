# 0.9.0 has stopped one domU, and failed another over. The survivor is upgraded, loses its power, and knows both. 0.9.0 then starts nothing
# Needs: two small Dom0s
# shellcheck shell=bash disable=SC2154
spends_the_pair
released=$("$top/tests/released/build-old" 124990f6)
for host in a b; do binary=$released install_program $host; done
# Today's symlinks.sh has made these, which 0.9.0 does not have.
together 'a b' 0 'sh /root/checkout/symlinks.sh remove-drbd-helper &&
	rm /etc/modprobe.d/00-xen-drbd.conf /usr/local/lib/systemd/system/xen-drbd-{shutdown,no-restore}.service'
on b 'mkdir -p /root/old && cp /root/checkout/target/release/xen-drbd /root/old/xen-migrate'
mirrored_domu web a b
mirrored_domu mail b a
on a 'xen-migrate check --sync-only && sync'
on b 'xen-migrate check --sync-only && xen-migrate stop mail'
gives 0
power_fails a
until_on b '! grep -q cs:Connected /proc/drbd' || fail "DRBD has not noticed the death"
on b 'xen-migrate failover dom0-a --reason unplugged --yes'
gives 0 'web is now running on dom0-b'
writes_on b

say "--- the survivor is upgraded"
install_program b || fail "the upgrade"
on b 'xen-migrate status'
gives 0 'dom0-a counts as dead'
on b 'ls /var/lib/xen-migrate/format-1'
gives 0 dead-hosts.json
on b 'cat /var/lib/xen-migrate/host.json; du -k /var/lib/xen-migrate/host.json*; sync'
on b '/root/old/xen-migrate failover mail --reason unplugged --yes'
gives 3 outdated.json

say "--- its disk is full when it stops a domU"
on b 'xen-migrate failover mail --reason unplugged --yes'
gives 0
on b 'dd if=/dev/zero of=/var/filler bs=1M; dd if=/dev/zero of=/var/filler2 bs=1k; df /var/lib'
on b 'xen-migrate stop mail --reason "on a full disk"'
gives 0
on b 'rm /var/filler*; sync'
power_fails b
power_returns b
writes_on b
on b 'xl domid mail'
gives 1
on b 'grep -c "on a full disk" /var/lib/xen-migrate/host.json.copy'
gives 0

say "--- the home returns with 0.9.0"
power_returns a
until_on a '[ "$(grep -c UpToDate/UpToDate /proc/drbd)" = 2 ]' || fail "the home has not caught up"
runs_only_on b
on b 'xen-migrate start mail'
gives 0
on a 'xen-migrate rebalance --yes && sync'
gives 0
runs_only_on a

say "--- it is upgraded while the daemon of 0.9.0 waits for the peer"
on b sync
power_fails a b
power_returns a
install_program a || fail "the upgrade"
on a 'xen-migrate check --sync-only; xen-drbd-auto status; cat /run/xen-migrate/xen-drbd-auto-daemon.lock'
gives 0 'xen-drbd-auto daemon'
power_returns b
writes_on a
runs_only_on a
