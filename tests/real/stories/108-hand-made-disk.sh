# setup gives a disk that was made by hand its options under a writing domU, and takes a secret back that only one host has got
# Needs: three Dom0s, DRBD 8.4
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
mirrored_domu web a b
root_ssh_from a
together 'a b' 0 'sed -i "s/fencing resource-only;//" /etc/drbd.d/r0.res && chmod 644 /etc/drbd.d/r0.res && drbdadm adjust r0 && dmesg -C'
on a '! drbdsetup show r0 | grep -E "fencing|verify-alg|shared-secret"'
gives 0
on b 'printf /sbin/drbdadm >/sys/module/drbd/parameters/usermode_helper && rm /etc/modprobe.d/00-xen-drbd.conf'
gives 0

link_has_stayed_up() {
	on a '! dmesg | grep "conn(" && drbdadm cstate r0'
	gives 0 Connected
	writes_on a
}

# One end connects with the options in its kernel, and the other with those in its file.
standby_connects_again() {
	on b 'drbdadm down r0 && drbdadm up r0'
	gives 0
	until_on a 'drbdadm cstate r0 | grep -qx Connected && drbdadm dstate r0 | grep -qx UpToDate/UpToDate' || fail "DRBD does not connect again"
	writes_on a
}

say "--- the home fails once to change its connection, so the standby gives the secret back"
# shellcheck disable=SC2016
on a 'printf "#!/bin/sh\n[ \"\$1\" != net-options ] || { rm \$0; exit 10; }\nexec /sbin/drbdsetup \"\$@\"\n" >/usr/local/sbin/drbdsetup && chmod +x /usr/local/sbin/drbdsetup'
gives 0
on a 'xen-migrate setup ALL --install'
out=$(tr -s ' \n~' ' ' <<<"$out")
gives 6 'dom0-b: done: have DRBD call xen-drbd' 'dom0-b: done: take verify-alg' 'was taken back'
for host in a b; do
	on $host '! { drbdadm dump r0; drbdsetup show r0; } | grep -cE "verify-alg|shared-secret"'
	gives 0
done
link_has_stayed_up
standby_connects_again

say "--- both hosts get all options"
on a 'dmesg -C && xen-migrate setup ALL --install'
gives 0
printed=$out
for host in a b; do
	for tool in 'drbdadm dump' 'drbdsetup show'; do
		on $host "$tool r0 | sed 's/shared-secret.*/shared-secret/'"
		gives 0 resource-only verify-alg shared-secret c-max-rate max-buffers
	done
	on $host 'stat -c %a /etc/drbd.d/r0.res && grep -o "c-min-rate 0;" /etc/drbd.d/r0.res && cat /sys/module/drbd/parameters/usermode_helper'
	gives 0 600 'c-min-rate 0;' xen-drbd/drbd-helper
done
secret=$(dom0 a 'grep -oP "shared-secret \"\K\w+" /etc/drbd.d/r0.res' </dev/null)
[[ -n $secret && $printed != *"$secret"* ]] || fail "setup has printed the secret"
link_has_stayed_up
on a 'xen-migrate setup ALL'
gives 0
[[ $out != *'to do'* ]] || fail "setup has still something to do"
standby_connects_again
on a 'dmesg | grep "Peer authenticated"'
gives 0

say "--- the fencing line of DRBD 9 is named, and moved"
on b 'sed -i "s/fencing resource-only;//; s/protocol C;/& fencing resource-only;/" /etc/drbd.d/r0.res && ! drbdadm dump r0 && xen-migrate check'
out=$(tr -s ' \n' ' ' <<<"$out")
[[ $out == *'xen-migrate setup ALL --install'* ]] || fail "check does not say how to mend drbd.conf"
on a 'xen-migrate setup ALL --install'
gives 0
on b 'drbdadm dump r0 | grep fencing'
gives 0 resource-only
on a 'xen-migrate migrate web && xen-migrate reverse web'
gives 0
writes_on a
writes_are_on a b
