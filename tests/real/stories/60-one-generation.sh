# After a failover both survivors have the new generation, and the dead Dom0 cannot overwrite either with its old data
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
power_fails a
on b 'xen-migrate failover web --reason burnt --yes'
gives 0
runs_only_on b
replicas_agree
shut_down_on b
on b 'xen-migrate start web'
gives 0
runs_only_on b
power_fails b c
power_returns a c
writes_are_on c
replicas_agree
power_returns b
put_in_order a
