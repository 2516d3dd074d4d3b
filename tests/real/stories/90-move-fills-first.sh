# A move fills the new replica while the old one stays. It is given up, loses the home in its resync, is finished, and goes back
# Needs: three Dom0s, DRBD 9
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
volume_groups
everywhere 'echo "global { usage-count no; } common { net { ping-int 2; ping-timeout 30; connect-int 3; } }" >/etc/drbd.d/global_common.conf'
root_ssh_from a
root_ssh_from c
adds_a_small_disk a b
starts_on_its_volume a
on a 'xen-migrate disk grow web --size 24M --yes'
gives 0
together 'a b' 0 'sed -i "s/c-max-rate .*/c-max-rate 2M;/; s/c-min-rate .*/c-min-rate 0;/" /etc/drbd.d/web.res && drbdadm adjust web'
everywhere sync
move='xen-migrate disk move web --from dom0-b --to dom0-c --address dom0-c=192.0.2.3 --yes'
is_filling='drbdsetup events2 --now web | grep -q SyncTarget'

# A resync that has changed its source can end with the disk still Inconsistent, or be stuck. `status` says what helps.
mends_the_resync() { # replicas
	local lines line
	until_on b '! drbdsetup events2 --now web | grep -E "SyncSource|PausedSync"' || fail "the resync does not end"
	on b 'xen-migrate status --fleet'
	mapfile -t lines <<<"$out"
	for line in "${lines[@]}"; do
		if [[ $line =~ $ADVICE && ${BASH_REMATCH[1]} = Fix ]]; then on "${BASH_REMATCH[3]:-b}" "${BASH_REMATCH[4]}"; fi
	done
	REAL_PATIENCE=90 until_on b "[ \$(drbdsetup events2 --now web | grep -c disk:UpToDate) = $1 ]" || fail "a replica stays behind"
}

say "--- the metadata of drbdadm create-md has no spare slot"
together 'a b' 0 'echo "resource plain { device /dev/drbd9; disk /dev/vg0/plain; meta-disk internal;
	on dom0-a { address 192.0.2.1:7799; node-id 0; } on dom0-b { address 192.0.2.2:7799; node-id 1; }
	connection-mesh { hosts dom0-a dom0-b; } }" >/etc/drbd.d/plain.res &&
	lvcreate --yes -L 4M -n plain vg0 && drbdadm create-md --force plain && drbdadm up plain && drbdsetup wait-connect-resource plain'
on a 'drbdadm new-current-uuid --clear-bitmap plain/0 &&
	xen-migrate disk move plain --from dom0-b --to dom0-c --address dom0-c=192.0.2.3 --dry-run'
gives 0 'only one good copy'
together 'a b' 0 'drbdadm down plain && rm /etc/drbd.d/plain.res && sync'

say "--- given up in the resync"
on c "$move >/run/move 2>&1 & until $is_filling || ! kill -0 \$!; do sleep 1; done; kill \$!; wait; cat /run/move"
gives 0 'dom0-b keeps its replica'
on c 'xen-migrate disk cancel web --yes'
gives 0
on a '! drbdsetup show web | grep dom0-c && ! grep dom0-c /etc/drbd.d/web.res'
gives 0
writes_on a

say "--- the home loses its power in the resync"
{ until_on c "$is_filling" && "$here/down" a; } 9>&- &
watcher=$!
on c "$move"
wait $watcher || fail "dom0-a has kept its power"
gives 1 'dom0-b keeps its replica' 'is not finished'
on b 'xen-migrate failover web --reason burnt --yes'
gives 0
runs_only_on b
mends_the_resync 2
volume_has_all b c
boots_with_volumes a
on a 'drbdadm wait-connect web'
mends_the_resync 3
on b 'xen-migrate migrate web dom0-a'
gives 0
# The home has got its resync from the old standby, which leaves marks for the new one.
on a 'xen-migrate status --fleet'
on a "$(sed -n 's/.*the disk of dom0-a is sound[^:]*: //p' <<<"$out")"
gives 0
on c "$move"
gives 0 lvremove
writes_on a
volume_has_all a c

say "--- back, into the slot and the node id that the first move has freed"
on a 'xen-migrate disk move web --from dom0-c --to dom0-b --address dom0-b=192.0.2.2 --yes'
gives 0 'dom0-c keeps its replica'
on a 'xen-migrate migrate web'
gives 0
runs_only_on b
verify_finds_nothing b web
volume_has_all a b
came_up_on a b
ran_once
