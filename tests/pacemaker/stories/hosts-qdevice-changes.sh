# A running cluster gets a qdevice. That dies and is replaced, and the next one dies and is removed. No host is reset
watched_fleet pair --drbd-network
before=$(uuid $a)
offer_qnetd
set_up --qdevice 192.0.2.101
./cluster kill qnetd-1
status_says 'no connection to the qdevice' $b
nothing_happens_for_a_while
qnetd_boots qnetd-2
set_up --qdevice 192.0.2.102
./cluster kill qnetd-2
set_up --no-qdevice
nobody_is_fenced
./cluster kill $b >/dev/null
status_says 'the failover is complete' $a
not_restarted $a "$before"
