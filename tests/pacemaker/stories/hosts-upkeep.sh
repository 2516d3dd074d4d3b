# A firewall blocks the second link, the qdevice's daemon is stopped, and Corosync restarts under the domU. Each is named or heals
fleet pair --drbd-network
rm "$ROOTS"/*/root/etc/xen/power-tab.txt
offer_qnetd
./cluster cut $b 1
! typed $a xen-migrate setup ALL --cluster --install --qdevice 192.0.2.101 >"$dir/said" 2>&1 || fail "the set-up is content with one link"
grep -q 'UDP port 5406' "$dir/said" || fail "the port is not named"
./cluster mend $b
is_ready_on $a
before=$(uuid $a)

qdevice_pid() { ./cluster run $a sh -c 'pgrep -n -r R,S,D --ns $$ --nslist uts -x corosync-qdevic'; }
has_other_qdevice() { pid=$(qdevice_pid) && [ "$pid" != "$first" ]; }
first=$(qdevice_pid)
signal_daemon $a corosync-qdevic
until_so "the daemon is started again" has_other_qdevice
is_ready_on $b

./cluster systemctl $a stop corosync
status_says "the watchdog resets $b if the qdevice" $b
stopped=$(date +%s)
./cluster systemctl $a start pacemaker
[ $(($(date +%s) - stopped)) -lt 90 ] || fail "sbd has waited as after a boot"
is_ready_on $a
nobody_is_fenced
writes_on $a
not_restarted $a "$before"
