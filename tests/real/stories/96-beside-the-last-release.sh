# One Dom0 still has 0.10.0: the domU goes there and back, sent by either version
# Needs: two small Dom0s
# shellcheck shell=bash disable=SC2154
spends_the_pair
released=$("$top/tests/released/build-old" 5293bf834)
binary=$released install_program b
on b 'xen-migrate --version'
gives 0 'xen-migrate 0.10.0'
for host in a b; do on $host 'systemctl enable drbd'; done
mirrored_domu web a b
on a 'xen-migrate migrate web'
gives 0 'web is now running on dom0-b'
runs_only_on b
roles b
two_primaries forbidden
record_is a 'away dom0-b'
on a 'xen-migrate status --fleet --exit-code'
gives 0
on b 'xen-migrate status --fleet --exit-code'
gives 0
on a 'xen-migrate reverse web'
gives 0 'web is now running on dom0-a'
runs_only_on a
roles a
two_primaries forbidden
writes_are_on a b
