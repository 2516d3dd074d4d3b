# Hosts with a watchdog behind silent switches. The home loses its power, hangs, is back before its fence has ended, or stops Pacemaker while cut off
# Ways: power hang back stopped
if [ $way = power ]; then fleet five --drbd-network; else fleet three --drbd-network; fi
set_up --watchdog
# As long as fence_ipmilan waits for a BMC without power.
for node in $NODES; do
	printf '#!/bin/sh\nsleep 20\nexit 1\n' >"$ROOTS/$node/bin/fence_plug"
	chmod +x "$ROOTS/$node/bin/fence_plug"
done
case $way in
power)
	./cluster kill $a >/dev/null
	status_says 'the failover is complete' $b
	;;
hang)
	./cluster freeze $a
	isolate $a
	is_reset_in_time $a $b
	;;
back)
	./cluster kill $a >/dev/null
	until_so "$b misses $a" misses $b $a
	boots $a
	is_ready_on $a
	nothing_happens_for_a_while
	nobody_is_fenced
	;;
stopped)
	isolate $a
	./cluster systemctl $a stop pacemaker &
	is_reset_in_time $a $b
	;;
esac
until_so "$domu runs" runs_once
rm "$ROOTS"/*/bin/fence_plug
