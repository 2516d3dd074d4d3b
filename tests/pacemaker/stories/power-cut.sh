# All hosts lose their power; all of them boot, or one stays dark
# Ways: 3 2 without-beta without-alpha
case $way in
2) begin 2 ;;
*) begin 3 ;;
esac
if [ "$way" = without-alpha ]; then
	# It had gone on alone for an hour.
	./cluster kill $b >/dev/null
	settled
	lab pass 3600
fi
for node in $NODES; do ./cluster kill "$node" >/dev/null; done
is_fenced() {
	any crm_mon -1 | grep -q "OFFLINE: .* $1 "
}
case $way in
without-*)
	dark=dom0-${way#without-}
	for node in $NODES; do [ "$node" = "$dark" ] || boots "$node"; done
	# The other two have the quorum, and fence it. But it may have the newer data, so web waits for it.
	until_so "$dark is fenced" is_fenced "$dark"
	sleep 40
	still_runs_on ""
	# Somebody knows that it will not come back.
	if [ "$way" = without-beta ]; then
		meta is-managed false
		typed $a xen-migrate failover web --reason "its disks have burnt" --yes --accept-old-data >"$dir/said" 2>&1 || fail "$(cat "$dir/said")"
		any crm_resource -r web --refresh >/dev/null 2>&1
		settled
		meta is-managed
		settled
		still_runs_on $a
	fi
	;;
*)
	boot $NODES
	until_so "web is started" runs_once
	settled
	;;
esac
