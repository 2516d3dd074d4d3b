# Of two standbys with the same old data, the home could outdate only one. A failover on either needs consent
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
spends_the_pair
replicated_domu web a
everywhere 'xen-migrate check --sync-only'
# Both lose the home at once, but dom0-b is still reached over ssh.
on a 'ip link set eth2 down && for end in dport sport; do ip rule add to 192.0.2.2 ipproto tcp $end 7788 blackhole; done'
gives 0
until_on a '! drbdadm cstate r0 | grep -qx Connected' || fail "DRBD is still connected"
writes_on a
# These Dom0s have no timer. It outdates a replica that it has missed for a minute.
on a 'xen-migrate check --sync-only; sleep 62; xen-migrate check --sync-only'
together 'b c' 0 'drbdsetup status'
say "${outs[b]}" "${outs[c]}"
writes_on a
power_fails a

for host in c b; do
	on $host 'xen-migrate failover dom0-a --reason burnt --yes'
	gives 6 --accept-old-data
done
survey
[ -z "$(hosts_running web)" ] || fail "web runs on old data without consent, on: $(hosts_running web)"

# DRBD would not promote the Outdated disk beside the other one.
fails_over c 'xen-migrate failover dom0-a --reason burnt --yes --accept-old-data'
gives 0
runs_only_on c
# The timer of the host that misses the writes has its disk resynced.
on b 'xen-migrate check --sync-only'
until_on b 'drbdadm dstate r0 | grep -q ^UpToDate' || fail "the disk of dom0-b was not resynced"
drbd_settles
replicates r0 c b || fail "dom0-b does not get the writes of dom0-c"
