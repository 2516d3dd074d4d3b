# One setup, a move from a third Dom0, one failover onto two standbys, and one rebalance
# Needs: three Dom0s, DRBD 8.4
# shellcheck shell=bash disable=SC2154
spends_the_pair
mirrored_domu web a b
mirrored_domu mail a c

# No Dom0 has a migration key, and only dom0-b has root's ssh and knows the host keys.
together 'a b c' 0 'rm -f /root/.ssh/xen-migrate-* && sed -i /migrate2/d /root/.ssh/authorized_keys'
together 'a c' 0 ': >/root/.ssh/known_hosts'
on b "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub"
gives 0
together 'a c' 0 "echo '${out##*$'\n'}' >>/root/.ssh/authorized_keys"
on b 'xen-migrate setup ALL --install'
gives 0 'Every host is connected to every other.'
together 'a b c' 0 sync

on c 'xen-migrate migrate web'
gives 0 'On dom0-a:' 'web is now running on dom0-b'
runs_only_on b
on c 'xen-migrate reverse web'
gives 0
runs_only_on a
on c 'xen-migrate history web'
gives 0
on c 'xen-migrate status --fleet -o wide --exit-code'
gives 0

power_fails a
for host in b c; do
	until_on $host '! grep -q cs:Connected /proc/drbd' || fail "dom0-$host does not notice the death"
done
on c 'xen-migrate status --fleet --problems'
gives 4 'failover dom0-a'
on c "xen-migrate failover dom0-a --reason 'no light' --yes"
gives 0 '2 of 2 domUs of dom0-a were started.'
runs_only_on b
writes_are_on b
about mail
runs_only_on c
writes_are_on c

power_returns a
on b 'xen-migrate rebalance --yes'
gives 0
each runs_only_on a
about web
writes_are_on a b
about mail
writes_are_on a c
on a 'xen-migrate status --fleet --exit-code'
gives 0
