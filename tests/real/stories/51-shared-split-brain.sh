# A split brain of a shared resource, with a domU on each side: both Dom0s name it, and nothing moves or starts across it
# shellcheck shell=bash disable=SC2154
domus='web mail'
shares_r0 lvm
new_domu a shared
about mail
new_domu b shared
on b 'echo "mail dom0-a --live" >/etc/xen/migrate-tab.txt'
gives 0
on_both 'xen-migrate status --exit-code && xen-migrate check'
splits_brain
written_on=([web]=a [mail]=b)

for words in 'xen-migrate status --exit-code' 'xen-migrate check'; do
	together 'a b' 0 "$words"
	told_together 'a b' "$words"
	for host in a b; do
		[ "${rcs[$host]}" != 0 ] || fail "it finds nothing wrong on dom0-$host"
		grep -qi 'split.brain' <<<"${outs[$host]}" || fail "it does not speak of a split brain on dom0-$host"
	done
done
for ignore in '' ' --ignore disks'; do
	on a "xen-migrate migrate web$ignore"
	gives 3
	on b "xen-migrate migrate mail$ignore"
	gives 3
done
# Each is asked to start the domU of the other side. How it says no is its own affair.
on a 'mkdir -p /etc/xen/drbd-auto && cp /etc/xen/mail.cfg /etc/xen/drbd-auto/ && xen-drbd-auto start'
on b 'mkdir -p /etc/xen/drbd-auto && cp /etc/xen/web.cfg /etc/xen/drbd-auto/ && xen-drbd-auto start'

stays() {
	beats_go_on "${written_on[$domu]}"
	expect_one_copy "${written_on[$domu]}"
	record_is "${written_on[$domu]}" none
}
each stays
on_both '! drbdadm cstate r0 | grep -E "^(Connected|Sync)" && drbdadm role r0 | grep ^Primary/'
