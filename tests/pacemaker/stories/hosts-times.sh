# A host of a pair with a qdevice dies, and the time is taken. `times` plays this
# Ways: home standby disks
qdevice_fleet
victim=$b survivor=$a disks=1
case $way in home*) victim=$a survivor=$b ;; esac
bin=$ROOTS/$survivor/bin

if [ $way = disks ]; then
	disks=100
	# So many disks make the lab slow, so its time passes only where that is needed.
	touch "$dir/hosts/still"
	more=$(seq -f 'r%g' 2 $disks)
	for node in $NODES; do
		for minor in $(seq 2 $disks); do
			sed "s/web/r$minor/g; s/drbd1;/drbd$minor;/; s/:7788/:$((7788 + minor))/" "$ROOTS/$node/root/etc/drbd.d/web.res" >"$ROOTS/$node/root/etc/drbd.d/r$minor.res"
			lab run "$node" lvcreate -L 4M -n "r$minor" vg0 >/dev/null
		done
		# shellcheck disable=SC2086
		for step in 'create-md --force' up; do lab run "$node" drbdadm $step $more >/dev/null 2>&1; done
	done
	lab pass 15 >/dev/null
	for minor in $(seq 2 $disks); do lab run $a drbdsetup new-current-uuid --clear-bitmap "$minor"; done
	# shellcheck disable=SC2086
	lab run $a drbdadm primary $more
	has_no_resync || fail "not all disks are up to date"
fi

# The lab's ssh gives up at once. The real one takes three seconds for a dead host of its own network.
mkdir -p "$ROOTS/$survivor/quick"
mv "$bin/ssh" "$ROOTS/$survivor/quick"
[ -L "$ROOTS/$survivor/quick/ssh" ] || mv "$ROOTS/$survivor/true/ssh" "$ROOTS/$survivor/quick"
printf '#!/bin/sh\n[ -e %s ] || sleep 3\nexec %s "$@"\n' "$CLUSTER_DIR/$victim/on" "$ROOTS/$survivor/quick/ssh" >"$bin/ssh"
chmod +x "$bin/ssh"

# The end is the new domain, or the last answer to DRBD that the peer is fenced.
ends=$dir/ends
: >"$ends"
if [ $victim = $a ]; then
	rm -rf "$ROOTS/$b/true"
	instead_of_xl $b '$xl "$@" || exit; case " $* " in *" -n "*) ;; " create "*) date +%s%3N >>'"$ends"' ;; esac'
else
	sed -i 's/^exec //' "$dir/hosts/handler"
	echo 'code=$?; [ $code != 7 ] || date +%s%3N >>'"$ends"'; exit $code' >>"$dir/hosts/handler"
fi
has_ended() {
	[ "$(wc -l <"$ends")" -ge $disks ]
}

died=$(date +%s%3N)
./cluster kill $victim >/dev/null
if [ $way = disks ]; then lab pass 15 >/dev/null; fi
until_so "$domu goes on" has_ended
fenced=$(fenced_at $survivor $victim)
[ "$(sort -n "$ends" | head -n 1)" -gt "$fenced" ] || fail "$domu has gone on before the fence"
end=$(sort -n "$ends" | tail -n 1)
echo "time: $way $((end - died)) $((end - fenced))"
writes_on $survivor
if [ $victim = $b ]; then
	[ "$(any cibadmin --query --scope nodes | grep -c 'name="xen-drbd-old-data-')" = $disks ] || fail "not every disk has one note"
fi

# Other stories bring the host back.
all_is_well() {
	lab status | grep -q 'Promises broken so far: none' || fail "a promise is broken"
}
