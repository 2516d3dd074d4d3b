# sbd is installed on a pair later, and enables itself. The set-up ends it, and then a host can leave
watched_fleet pair
for node in $NODES; do ./cluster systemctl "$node" stop corosync; done
for node in $NODES; do ./cluster systemctl "$node" enable sbd && ./cluster systemctl "$node" start pacemaker; done
status_says 'sbd is enabled' $a
settled
set_up
./cluster systemctl $b stop corosync
sleep 20
nobody_is_fenced
