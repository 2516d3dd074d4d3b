# In the cluster's maintenance all networks fail, and it ends before they are back. No host is fenced or reset
# Ways: pair qdevice watchdog
fleet_of_layout $way
before=$(uuid $a)
succeeds $a xen-migrate maintenance --cluster --for 1m --reason 'new switch'
status_says 'in maintenance until' $b
for lost in $NODES; do isolate "$lost"; done
nothing_happens_for_a_while
nobody_is_fenced
# As its timer does.
for member in $NODES; do succeeds "$member" /usr/lib/ocf/resource.d/xen-drbd/hosts end-maintenance-if-due; done
nothing_happens_for_a_while
mend_all
is_ready_on $a
sleep 30
nobody_is_fenced
writes_on $a
not_restarted $a "$before"
