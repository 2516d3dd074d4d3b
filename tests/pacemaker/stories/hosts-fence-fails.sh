# A host dies together with its switch. Nothing starts and nothing is written, until a person types the failover
# Ways: home standby
watched_fleet pair
if [ $way = home ]; then dead=$a survivor=$b; else dead=$b survivor=$a; fi
touch "$CLUSTER_DIR/plugs-are-dead"
./cluster kill $dead >/dev/null
status_says 'has failed to fence it' $survivor
status_says "xen-migrate failover $dead" $survivor
if [ $way = home ]; then still_runs_on ""; else status_says 'These are stalled' $survivor; fi
succeeds $survivor xen-migrate failover ALL --host $dead --fleet --reason unplugged --yes
writes_on $survivor
status_says 'the failover is complete' $survivor
