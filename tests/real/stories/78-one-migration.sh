# One live migration of a writing domU, on the hosts that boot fastest
# Needs: two small Dom0s
# shellcheck shell=bash disable=SC2154
mirrored_domu web a b
on a 'xen-migrate migrate web'
gives 0 'web is now running on dom0-b'
runs_only_on b
came_up_on a
roles b
two_primaries forbidden
record_is a 'away dom0-b'
writes_are_on a b
