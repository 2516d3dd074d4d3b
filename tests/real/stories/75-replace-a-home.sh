# The replicas of a dead home move to the third Dom0 while the cluster runs. The old home returns, and the next death needs nobody
# Needs: three Dom0s, DRBD 8.4, systemd
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
# Each login would start a systemd of its own, and `disk` makes dozens.
everywhere 'sed -i /pam_systemd/d /etc/pam.d/common-session'
from_the_package
volume_groups
root_ssh_from b
on b 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img &&
	xen-migrate disk add web --size 4M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes &&
	xen-migrate disk add data --size 1M --on dom0-a,dom0-b --yes &&
	xen-migrate disk add spare --size 1M --on dom0-b,dom0-c --address dom0-c=192.0.2.3 --yes'
gives 0
small_config web 'drbd:web,xvda,w", "drbd:data,xvdb,w' | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on b 'xen-migrate setup ALL --cluster --watchdog --install'
gives 0 'The cluster is running'
has_the_handlers
on a 'xen-migrate start web && xen-migrate init --write'
gives 0
everywhere sync
cluster_is_ready b
writes_on a

say "--- the home dies, and its replicas move"
awaits_a_domain b
power_fails a
domain_is_created b
writes_on b
on b 'xen-migrate disk move ALL --from dom0-a --to dom0-c --yes'
gives 0 'dom0-b becomes the home of web'
everywhere sync
volume_has_all b c

say "--- the old home returns"
boots_with_volumes a
# The package's timer runs only from the next boot on.
on b 'xen-migrate check --sync-only'
gives 0
until_on b "xen-migrate status 2>&1 | grep -q 'disk move web --from dom0-a'" || fail "status does not name the cleanup"
on a 'xen-migrate failover web --reason mistake'
gives 3
cluster_is_ready b
writes_on b

say "--- the new home dies"
awaits_a_domain c
power_fails b
domain_is_created c
writes_on c
volume_has_all c
came_up_on a b c
ran_once
