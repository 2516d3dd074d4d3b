# One of three Dom0s loses its power, and the watchdog is the only fence. The failover is timed beside a typed one
# Needs: three Dom0s, DRBD 8.4, systemd
# shellcheck shell=bash disable=SC2154
spends_the_pair
from_the_package
root_ssh_from b
mirrored_domu web a b
mirrored_domu mail a c
on b 'xen-migrate setup ALL --cluster --watchdog --install'
gives 0 'The cluster is running'
has_the_handlers
cluster_is_ready b

say "--- nobody types anything"
awaits_a_domain b
power_fails a
domain_is_created b
unattended=$(created_after b "$LAST_FENCE")
runs_only_on b
writes_are_on b
about mail
runs_only_on c
writes_are_on c
about web
tells_of_the_cluster b
power_returns a
cluster_is_ready b
on b 'xen-migrate rebalance --yes'
gives 0
each runs_only_on a
about web
cluster_is_ready b

say "--- the same, typed as soon as the fence is complete"
# Unlike an unmanaged resource, one in maintenance is not monitored. A monitor would start a second failover beside the typed one.
on b 'crm_resource -r xen-drbd-hosts-clone --meta -p maintenance -v true'
gives 0
awaits_a_domain b
power_fails a
on b "journalctl -q -f -t pacemaker-fenced -n 0 | { grep -m1 '$FENCE_IS_COMPLETE'; pkill -x journalctl; }
	date +%s.%N >/root/typed; xen-migrate failover ALL --host dom0-a --fleet --reason fenced --yes"
gives 0 '2 of 2 domUs of dom0-a were started.'
on b "journalctl -q -t xen-migrate | grep -c 'was fenced: starting its domUs'"
[ "${out##*$'\n'}" = 1 ] || fail "the cluster has run a failover beside the typed one"
typed=$(created_after b 'cat /root/typed')
say "from the fence to the domain: $unattended s unattended, $typed s typed"
