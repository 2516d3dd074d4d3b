# Each of two networks is away in turn, each host stalls for eight seconds, and the standby shuts down. No host is fenced
# Ways: pair qdevice watchdog
fleet_of_layout $way
before=$(uuid $a)
for network in 0 1; do
	network_is_away $network
	nobody_is_fenced
	sleep 20
done
for stalled in $a $b; do
	stalls "$stalled"
	sleep 30
done
nobody_is_fenced
./cluster systemctl $b stop corosync
nothing_happens_for_a_while
nobody_is_fenced
writes_on $a
not_restarted $a "$before"
