# A cable is cut: that of DRBD, of ssh, of the cluster, or all. Of a pair only one is switched off
# Ways: drbd-pair ssh-pair drbd+ssh-pair cluster-pair all-pair cluster-three all-three
watched_fleet "${way#*-}"
before=$(uuid $a)
case $way in
drbd-* | ssh-*) lab cut $a $b --only "${way%-*}" >/dev/null ;;
drbd+ssh-*) lab cut $a $b >/dev/null ;;
cluster-*) ./cluster cut $a ;;
all-*) isolate $a ;;
esac
case $way in
*-three)
	is_fenced $a
	writes_on $b
	;;
cluster-* | all-*)
	is_fenced $b
	nothing_happens_for_a_while
	writes_on $a
	not_restarted $a "$before"
	;;
*)
	nothing_happens_for_a_while
	nobody_is_fenced
	writes_on $a
	not_restarted $a "$before"
	;;
esac
