# A fenced host boots without the cluster, and gets its domU back. The old fence does not count when it is cut off later
watched_fleet pair
./cluster kill $a >/dev/null
runs_on $b
rm "$CLUSTER_DIR/$a/pacemaker.enabled"
boots $a
has_no_fence() { ! any_crm_mon | grep -q 'status="success"'; }
any_crm_mon() { ./cluster run $b crm_mon --output-as=xml; }
until_so "the fence has ended" has_no_fence
until_so "the replicas have caught up" has_no_resync
succeeds $b xen-migrate rebalance --yes
runs_on $a
isolate $a
nothing_happens_for_a_while
still_runs_on $a
