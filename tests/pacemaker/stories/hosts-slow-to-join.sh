# Two of three hosts have a quorum long before the third starts Pacemaker. That one runs the domU, and is not fenced
watched_fleet three
before=$(uuid $a)
for node in $NODES; do ./cluster systemctl "$node" stop pacemaker; done
for node in $NODES; do ./cluster systemctl "$node" stop corosync; done
for node in $b $c; do ./cluster systemctl "$node" start pacemaker; done
nothing_happens_for_a_while
nobody_is_fenced
not_restarted $a "$before"
