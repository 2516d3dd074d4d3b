# The standby's fencer lacks the device, here through a ban. The cluster is not ready until it has it again
watched_fleet pair
./cluster run $b crm_resource --ban --resource xen-drbd-power --node $b >/dev/null 2>&1
status_says "$b: Pacemaker does not list its fence devices" $a
./cluster run $b crm_resource --clear --resource xen-drbd-power >/dev/null
is_ready_on $a
