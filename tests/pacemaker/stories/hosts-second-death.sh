# After the home, the host that does the failover dies too: when that is complete, or as soon as it has begun
# Ways: after during
watched_fleet five
./cluster kill $a >/dev/null
if [ $way = after ]; then
	status_says 'the failover is complete' $c
	runs_on $b
else
	until_so "$b begins the failover" test -e "$ROOTS/$b/root/run/xen-migrate/fences.json"
fi
./cluster kill $b >/dev/null
writes_on $c
