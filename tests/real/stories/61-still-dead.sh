# The dead Dom0 still counts as dead after a survivor has booted and resynced, with and without a quorum
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
replicated_domu mail a quorum
on a 'xen-migrate migrate mail dom0-b'
gives 0
power_fails a
on b 'xen-migrate failover ALL --host dom0-a --reason burnt --yes'
gives 0
each runs_only_on b
replicas_agree
power_fails b
power_returns b
each runs_only_on b
on b 'xen-migrate migrate web dom0-c'
gives 0
power_fails b
writes_on c
power_returns b
shut_down_on c
on c 'xen-migrate start web'
gives 0
runs_only_on c
about mail
runs_only_on b
