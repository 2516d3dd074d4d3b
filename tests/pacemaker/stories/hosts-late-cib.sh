# The standby's CIB manager starts so late that its fencer gives up on it. The standby fences the home all the same. With PCMK_fail_fast it only warns
# Ways: pair qdevice fail-fast
if [ $way = fail-fast ]; then
	fleet_of_layout pair
	./cluster run $b sh -c 'echo PCMK_fail_fast=Yes >>/etc/default/pacemaker'
else
	fleet_of_layout $way
fi
based=/usr/lib/pacemaker/pacemaker-based
./cluster systemctl $b stop pacemaker
./cluster run $b cp -p $based /run
printf '#!/bin/sh\nsleep 15\nexec /run/pacemaker-based\n' | ./cluster run $b install /dev/stdin /run/late
./cluster run $b mount --bind /run/late $based
./cluster systemctl $b start pacemaker
until_so "the fencer gives up" ./cluster run $b grep -q 'fenced.*Could not connect to the CIB' /var/log/pacemaker/pacemaker.log
./cluster run $b umount --lazy $based

if [ $way = fail-fast ]; then
	status_says "$b: Pacemaker does not list its fence devices" $a
	nothing_happens_for_a_while
	does_status_say "$b: Pacemaker does not list its fence devices" $a || fail "the fencer was touched"
	nobody_is_fenced
	./cluster systemctl $b stop pacemaker
	./cluster systemctl $b start pacemaker
fi
is_ready_on $a
./cluster kill $a >/dev/null
status_says 'the failover is complete' $b
