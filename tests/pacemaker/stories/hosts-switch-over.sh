# A cluster that runs the domU itself is replaced, as docs/pacemaker.md has it. The domU keeps running
watched_fleet pair
before=$(uuid $a)
mv "$ROOTS/$a/root/etc/xen/drbd-auto/web.cfg" "$dir/web.cfg"
any crm_attribute --type rsc_defaults --name resource-stickiness --update 100
any cibadmin --create -o resources --xml-text "<primitive id='web' class='ocf' provider='xen-drbd' type='domu'/>"
settled
not_restarted $a "$before"
! typed $a xen-migrate setup ALL --no-cluster --install >"$dir/said" 2>&1 || fail "the cluster is removed with a domU in it"
any crm_attribute --name maintenance-mode --update true
settled
for node in $NODES; do ./cluster systemctl "$node" stop corosync; done
for node in $NODES; do rm "$ROOTS/$node/root/etc/corosync/corosync.conf" "$ROOTS/$node"/root/var/lib/pacemaker/cib/cib*; done
mv "$dir/web.cfg" "$ROOTS/$a/root/etc/xen/drbd-auto/"
succeeds $a xen-migrate setup ALL --cluster --install
not_restarted $a "$before"
