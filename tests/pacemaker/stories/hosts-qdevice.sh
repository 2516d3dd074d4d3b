# A pair with a qdevice and no switch. The home or the standby loses its power, the home hangs or is cut off, the qdevice reboots, or the two lose each other
# Ways: home standby hang isolated stalled reboots mended split split-away
qdevice_fleet
before=$(uuid $a)
case $way in
home)
	./cluster kill $a >/dev/null
	writes_on $b
	;;
standby)
	./cluster kill $b >/dev/null
	status_says 'the failover is complete' $a
	writes_on $a
	not_restarted $a "$before"
	;;
hang | isolated)
	[ $way = isolated ] || ./cluster freeze $a
	isolate $a
	is_reset_in_time $a $b
	writes_on $b
	;;
stalled)
	# The worst moment for a stall: the home has almost noticed that it is alone.
	isolate $a
	sleep 11
	stalls $a
	is_reset_in_time $a $b
	writes_on $b
	;;
reboots)
	./cluster kill qnetd-1
	sleep 25
	qnetd_boots qnetd-1
	is_ready_on $a
	nothing_happens_for_a_while
	nobody_is_fenced
	not_restarted $a "$before"
	;;
mended)
	# The cables are back when the fence has begun.
	isolate $a
	until_so "$b misses $a" misses $b $a
	mend_all
	sleep 100
	[ -e "$CLUSTER_DIR/$a/on" ] || boots $a
	until_so "$domu runs" runs_once
	;;
split*)
	# The empty host loses, whichever id it has. It does not win after its boot either.
	busy=$a empty=$b
	if [ $way = split-away ]; then
		succeeds $a xen-migrate migrate $domu
		busy=$b empty=$a
	fi
	for node in $NODES; do ./cluster part "$node"; done
	lab cut $a $b >/dev/null
	is_reset_in_time $empty $busy
	boots $empty
	nothing_happens_for_a_while
	writes_on $busy
	not_restarted $busy "$before"
	;;
esac
