# A move from a domU's home is cancelled after that host has left DRBD. The rebuild stays owed, and makes it the standby
# Needs: three Dom0s, DRBD 8.4
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
volume_groups
common_section
root_ssh_from a
on a 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img &&
	xen-migrate disk add web --size 4M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'
gives 0
small_config web drbd:web,xvda,w | dom0 b 'cat >/etc/xen/drbd-auto/web.cfg'
on b 'xen-migrate start web && xen-migrate init --write && xen-migrate migrate web'
gives 0
writes_on a

say "--- the move fails when the old home has left"
dom0 b 'cat >/usr/local/sbin/drbdsetup && chmod +x /usr/local/sbin/drbdsetup' <<'EOF'
#!/bin/sh
[ "$1" = down ] || exec /usr/sbin/drbdsetup "$@"
/usr/sbin/drbdsetup "$@"
rm "$0"
exit 1
EOF
on a 'xen-migrate disk move web --from dom0-b --to dom0-c --address dom0-c=192.0.2.3 --yes'
gives 1 'is not finished'
on a 'xen-migrate disk cancel web --yes'
gives 0 'has left already' 'dom0-a remains the home'
on b 'xen-migrate status --fleet --exit-code'
gives 1 'disk rebuild web --on dom0-b'
on a 'xen-migrate disk cancel web --yes'
gives 3
writes_on a

say "--- rebuild"
on a 'xen-migrate disk rebuild web --on dom0-b --yes'
gives 0
on a 'xen-migrate migrate web'
gives 0
runs_only_on b
volume_has_all a b
ran_once
