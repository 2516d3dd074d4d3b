# PostgreSQL's home hangs, and later its standby dies. fence_ipmilan switches each off, nobody types anything, and no row is lost
# Needs: BMCs
# shellcheck shell=bash disable=SC2154
database_disks
from_the_package
root_ssh_from b
bmcs_up
guest_bridge 'a b'
client_address b
database_config
on a 'mv /etc/xen/web.cfg /etc/xen/drbd-auto/ && xen-migrate start web'
gives 0

say "--- the cluster is set up beside the running domU"
on b 'xen-migrate setup ALL --cluster --install'
gives 0 'The cluster is running'
has_the_handlers
cluster_is_ready b
database_answers
database_client_insists

say "--- the home hangs"
awaits_a_domain b
hangs a
eventually is_off a || { tells_of_the_cluster b; fail "nobody switches dom0-a off"; }
domain_is_created b
say "from the fence to the domain: $(created_after b "$LAST_FENCE") s"
client_goes_on b
no_row_is_lost
tells_of_the_cluster b
on b 'xen-migrate history web; xen-migrate status --fleet'
gives 4 'by Pacemaker' 'the failover is complete'

say "--- it comes back, and dies as the standby"
comes_up a
cluster_is_ready b
before=$(client_answers b)
hangs a
eventually is_off a || { tells_of_the_cluster b; fail "nobody switches dom0-a off"; }
client_goes_on b
say "the client's longest stall was $(longest_stall b "$before") s"
no_row_is_lost
tells_of_the_cluster b
database_client_ends
