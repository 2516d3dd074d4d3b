# The cluster is set up on a running fleet, and repeated. A stop of Pacemaker or a reboot switches nobody off
fleet pair
before=$(uuid $a)
succeeds $b xen-migrate setup ALL --cluster
succeeds $b xen-migrate setup ALL --cluster --install
is_ready_on $a
! any cibadmin --query --scope configuration | grep -q web || fail "the cluster names the domU"
succeeds $a xen-migrate migrate web
succeeds $a xen-migrate reverse web
# A replaced host has no key, and the cluster is restarted for it.
rm "$ROOTS/$b/root/etc/corosync/authkey"
succeeds $a xen-migrate setup ALL --cluster --install
./cluster systemctl $a stop pacemaker
status_says "$a: Pacemaker is not running" $b
succeeds $a xen-migrate setup ALL --cluster --install
./cluster systemctl $b stop corosync
./cluster kill $b >/dev/null
writes_on $a
not_restarted $a "$before"
