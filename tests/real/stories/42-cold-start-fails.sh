# A cold move is refused while the target lacks the kernel; with a damaged one the start fails there, and the domU runs where it was
# shellcheck shell=bash disable=SC2154
# Otherwise status reports that nothing starts DRBD at boot.
boots_by_itself a b
config 'drbd:r0,xvda,w'
together 'a b' 0 'rm -f /root/kernel && sed -i s,/root/domu/vmlinuz,/root/kernel, /etc/xen/web.cfg'
on a 'cp /root/domu/vmlinuz /root/kernel'
auto_starts
on a 'xen-migrate migrate web --cold --ignore config'
gives 3 "no changes made" "/root/kernel"
beats_go_on a
on b 'echo damaged >/root/kernel'
on a 'xen-migrate migrate web --cold'
gives 1 "did not start on dom0-b" "web is running on dom0-a"
lives_again a
expect_runs_on a
idle b
options_shut
on a 'xen-migrate status --fleet --exit-code'
gives 0
