# After a blackout the home stays dead. Its domU waits for one typed command
# Ways: pair qdevice watchdog
fleet_of_layout $way
for member in $NODES; do ./cluster kill "$member" >/dev/null; done
for member in $NODES; do [ "$member" = $a ] || boots "$member"; done
until_so "Pacemaker runs on $b" misses $b $a 2>/dev/null
nothing_happens_for_a_while
still_runs_on ''
succeeds $b xen-migrate failover ALL --host $a --fleet --reason blackout --accept-old-data --yes
until_so "$domu runs" runs_once
