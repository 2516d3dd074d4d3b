# setup gives a disk its secret under a writing domU, a guest's vg0 confuses no LVM call, and the timer finds a block that differs
# Needs: three Dom0s, DRBD 8.4
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
volume_groups
common_section
root_ssh_from a
on a 'xen-migrate disk add web --size 128M --on dom0-a,dom0-b --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes && grep -c shared-secret /etc/drbd.d/web.res'
gives 0
small_config web drbd:web,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web && xen-migrate init --write'
gives 0
writes_on a

say "--- a disk without a secret gets one"
together 'a b' 0 'sed -i "/cram-hmac-alg/d; /shared-secret/d" /etc/drbd.d/web.res && drbdadm adjust web'
on a 'xen-migrate setup ALL --install'
out=$(tr -s ' \n' ' ' <<<"$out")
gives 0 'dom0-b: done: give DRBD web the options cram-hmac-alg, shared-secret'
on a 'dmesg -C && drbdsetup show web | grep -q cram-hmac-alg && drbdadm cstate web'
gives 0 Connected
# One end connects with the options in its kernel, and the other with those in its file.
on b 'drbdadm down web && drbdadm up web'
until_on b 'drbdadm dstate web | grep -qx UpToDate/UpToDate' || fail "DRBD does not connect with its new secret"
on a 'dmesg | grep "Peer authenticated"'
gives 0
writes_on a

say "--- a guest has a volume group vg0"
on a 'xen-migrate disk add spare --size 16M --on dom0-a,dom0-b --yes && drbdadm primary spare'
gives 0
# shellcheck disable=SC2016
on a 'mv /dev/vg0 /dev/aside && vgcreate --config "devices{filter=[\"a|^/dev/drbd|\",\"r|.*|\"]}" vg0 "$(drbdadm sh-dev spare)" &&
	mv /dev/aside /dev/vg0 && vgs --noheadings -o vg_name 2>/dev/null | grep -c vg0'
gives 0 2
# The operator's own filter is repeated in our calls.
on a 'echo "devices { global_filter = [ \"r|^/dev/sr[0-9]|\", \"a|.*|\" ] }" >/etc/lvm/lvmlocal.conf && xen-migrate disk grow web --size +32M --yes'
gives 0

say "--- a migration during a verify"
together 'a b' 0 'sed -i "s/c-max-rate [^;]*/c-max-rate 500k/; s/c-min-rate [^;]*/c-min-rate 250k/" /etc/drbd.d/web.res && drbdadm adjust web'
on a 'xen-migrate check --sync-only && drbdadm verify web && xen-migrate migrate web && xen-migrate reverse web && drbdsetup status web'
gives 0 VerifyS
writes_on a
together 'a b' 0 'sed -i "/c-max-rate/d; s/c-min-rate [^;]*/c-min-rate 20M/" /etc/drbd.d/web.res && drbdadm adjust web'
until_on a '! drbdsetup status web | grep -q Verify' || fail "the verify does not end"
on a 'dmesg -C && xen-migrate status'
gives 0
[[ $out != *'out of sync'* ]] || fail "the verify has found differences"

say "--- the monthly verify"
# It goes on at 96 MiB, so it finds only the second of these blocks.
on b 'for mib in 80 112; do echo damage | dd of=/dev/vg0/web bs=4k seek=$((mib * 256)) conv=sync oflag=direct; done'
gives 0
on a 'xen-migrate check --sync-only && cd /var/lib/xen-migrate &&
	body=$(sed -E "1d; s/(\"due\": ?)[0-9]+/\10/; s/(\"sector\": ?)0/\1196608/" host.json) &&
	printf "{\"sha256\": \"%.64s\",\n%s\n" "$(printf %s "$body" | sha256sum)" "$body" | tee host.json >host.json.copy &&
	xen-migrate check --sync-only'
gives 0
until_on a 'dmesg | grep -qi "Online verify.* done"' || fail "the timer has made no verify"
on a 'xen-migrate status --exit-code'
gives 1 '4 KiB of web are out of sync'
# DRBD has told the helper, so these marks do not pass for those of the first resync.
together 'a b' 0 '! ls /run/xen-migrate | grep resync-source-web@'
on a 'xen-migrate check --sync-only; ! grep -E "\"due\": ?0" /var/lib/xen-migrate/host.json'
gives 0
writes_on a

say "--- beside a stock global_common.conf the disks get fencing, also in the kernel"
together 'a b' 0 'printf "global { usage-count no; }\ncommon {\n\tnet {\n\t}\n}\n" >/etc/drbd.d/global_common.conf &&
	sed -i "s/max-buffers/ping-timeout 30; &/" /etc/drbd.d/*.res && drbdadm adjust all && ! drbdsetup show web | grep fencing'
on a 'xen-migrate setup ALL --install'
gives 0
everywhere '! drbdadm sh-resources | grep -q web || drbdsetup show web | grep "fencing.*resource-only"'
writes_on a
