# A disk on LVM is added from an image, and grown, moved and rebuilt under a writing domU. Two Dom0s lose their power meanwhile
# Needs: three Dom0s, DRBD 8.4
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
volume_groups
common_section
root_ssh_from a

say "--- add"
on a 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img'
on a 'xen-migrate disk add web --size 4M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'
gives 0 drbd:web
on a 'xen-migrate disk add spare --size 1M --on dom0-a,dom0-c --address dom0-c=192.0.2.3 --yes'
gives 0
on a 'xen-migrate disk grow spare --size 2M --yes && drbdadm role spare'
gives 0 'now has' Secondary/Secondary
verify_finds_nothing a spare
small_config web drbd:web,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web && xen-migrate init --write'
gives 0
everywhere sync
writes_on a
volume_has_all a b

say "--- grow: the standby loses its power when its volume has grown, and DRBD has not"
grow='xen-migrate disk grow web --size 8M --yes'
# shellcheck disable=SC2016
on b 'printf "#!/bin/sh\n/usr/sbin/lvextend \"\$@\" && rm \$0 && sync \${0%%/*} && touch /run/extended && sleep 600\n" >/usr/local/sbin/lvextend &&
	chmod +x /usr/local/sbin/lvextend'
gives 0
power_fails_during a "$grow" b '[ -e /run/extended ]'
gives 1 'is not finished'
# Pacemaker does not run, so nothing fences the standby, and the handler holds the writes until it is back.
on a 'xen-migrate status'
gives 0 'xen-migrate disk grow web'
boots_with_volumes b
on a "$grow"
gives 0
writes_on a
on a "$grow && [ \$(xenstore-read backend/vbd/\$(xl domid web)/51712/sectors) -ge 16384 ]"
gives 0 'Nothing to do'
volume_has_all a b

say "--- move: the new standby loses its power in the resync"
move='xen-migrate disk move web --from dom0-b --to dom0-c --yes'
on a 'dmesg -C'
power_fails_during a "$move" c 'grep -q SyncTarget /proc/drbd'
gives 1 'is not finished'
on a "! dmesg | sed '/SyncSource/q' | grep 'susp( 0 -> 1 )'"
gives 0
writes_on a
boots_with_volumes c
on a "$move"
gives 0 lvremove
volume_has_all a c

say "--- rebuild"
on a 'xen-migrate disk rebuild web --on dom0-c --yes'
gives 3
on c 'drbdadm detach web'
on a 'xen-migrate disk rebuild web --on dom0-c --yes && xen-migrate disk'
gives 0

say "--- migrate"
on a 'xen-migrate migrate web'
gives 0
runs_only_on c
verify_finds_nothing c web
volume_has_all a c
came_up_on a
ran_once
