# Two domUs on LVM on one resource: one goes there and back while the other runs; then both Dom0s start both at once, and each starts once
# shellcheck shell=bash disable=SC2154
domus='web mail'
shares_r0 lvm
each new_domu a shared
init_lists_them
moves_on_shared_to b 'xen-migrate migrate web'
moves_on_shared_to a 'xen-migrate reverse web'
about mail
expect_runs_on a
beats_go_on a

say "--- a config for the whole device"
on b 'sed "s/web/rescue/; s,/dev/guests/rescue,/dev/drbd0," /etc/xen/web.cfg >/etc/xen/rescue.cfg && xen-migrate start rescue'
gives 3 "uses /dev/drbd0 on dom0-a"
on a 'xl shutdown -w -a'
gives 0
until_on a '! xl list | grep -qE "^(web|mail) "' || fail "they do not shut down"
# Without the volumes, only the label below DRBD shows that the resource is not that config's own.
on b 'vgchange -an guests && xen-migrate start web'
gives 3 "(/dev/guests/web) is not there"
on b 'rm /etc/xen/rescue.cfg && vgchange -ay guests'
gives 0
shared_as_ever

say "--- both Dom0s start both"
lives=2
on_both 'mkdir -p /etc/xen/drbd-auto && cp /etc/xen/web.cfg /etc/xen/mail.cfg /etc/xen/drbd-auto/'
on_both 'xen-drbd-auto start'
declare -A started_on
starts_once() {
	one_starts_it
	started_on[$domu]=$runs
	beats_go_on "$runs"
}
each starts_once
# Whoever still waits has had its time, and is asked once more. The judge counts the births.
together 'a b' 0 'xen-drbd-auto start'
told_together 'a b' 'xen-drbd-auto start'
stays() { expect_runs_on "${started_on[$domu]}"; }
each stays
shared_as_ever
