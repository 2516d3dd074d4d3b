# xl create starts the domU without a Dom0 that counts as dead, and is refused as soon as that one responds over ssh alone
# shellcheck shell=bash disable=SC2154
shuts_down_on_b() {
	on b 'xl shutdown --wait web'
	gives 0
	until_on b 'drbdadm role r0 | grep -q ^Secondary' || fail "r0 stays Primary after the shutdown"
}

new_domu b
link a down
is_alone b
on b "xen-migrate failover ALL --host dom0-a --reason 'it does not answer' --yes"
gives 0 "dom0-a counts as dead until it answers."
shuts_down_on_b
on b 'xl create /etc/xen/web.cfg'
gives 0
lives_again b
shuts_down_on_b
on a 'drbdadm disconnect r0 && ip link set eth1 up'
gives 0
until_on b 'ssh-keyscan dom0-a 2>/dev/null | grep -q .' || fail "the link does not come back"
on b 'xl create /etc/xen/web.cfg'
gives 3 "dom0-a was called dead, and responds"
idle b
on a 'drbdadm connect r0'
gives 0
until_on b 'drbdadm dstate r0 | grep -q UpToDate/UpToDate' || fail "r0 is not synchronised"
on b 'xl create /etc/xen/web.cfg'
gives 0
lives_again b
