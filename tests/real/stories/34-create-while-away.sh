# Two Primaries are allowed for good: xl create and xendomains start no second copy, on the standby or at home while the domU is away
# shellcheck shell=bash disable=SC2154
file_says yes
new_domu a
on b 'xl create /etc/xen/web.cfg'
gives 3 "disk r0 refused for web: DRBD r0 is Primary on dom0-a"
expect_runs_on a
moves_to b 'xen-migrate migrate web'
on a 'xl create /etc/xen/web.cfg'
gives 3 "disk r0 refused for web: it is on dom0-b. Fix: xen-migrate reverse web"
on a 'ln -s ../web.cfg /etc/xen/auto/ && SYSTEMCTL_SKIP_REDIRECT=1 /etc/init.d/xendomains start'
gives 0 "disk r0 refused for web: it is on dom0-b"
expect_runs_on b
beats_go_on b
