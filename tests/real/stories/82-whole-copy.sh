# After a blackout the volumes come late. Then DRBD's link is cut, and the domU is started and its home rebooted without it. A grow keeps the standby UpToDate
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
# Without DRBD's link, a boot waits for up to seven minutes.
REAL_PATIENCE=900

say "--- both hosts are prepared as the manual says"
everywhere 'pkill -x watch; pkill -x tail; drbdadm down all && rm /etc/drbd.d/*.res /etc/xen/web.cfg /etc/xen/migrate-tab.txt &&
	wipefs -aq /dev/vdb /dev/vdc && sed -i /pam_systemd/d /etc/pam.d/common-session'
from_the_package
volume_groups
root_ssh_from a
install_small_kernel || fail "the Dom0s do not take the small kernel"
: >"$JOURNAL"
for host in a b; do
	listen_to $host
	# An emulated Dom0 may miss DRBD's usual half second for a ping.
	dom0 $host 'cat >/etc/drbd.d/global_common.conf' <<<"global { usage-count no; } common { startup { wfc-timeout 60; } disk { fencing resource-only; } net { protocol C; ping-timeout 100; } }"
	on $host 'systemctl enable drbd'
done
boots_by_itself a b
on a 'truncate -s 3M /root/web.img && echo the end of the image >>/root/web.img &&
	xen-migrate disk add web --size 8M --on dom0-a,dom0-b --image /root/web.img --address dom0-a=192.0.2.1,dom0-b=192.0.2.2 --yes'
gives 0
small_config web drbd:web,xvda,w | dom0 a 'cat >/etc/xen/drbd-auto/web.cfg'
on a 'xen-migrate start web && xen-migrate init --write && xen-migrate setup ALL --install && xen-migrate check --sync-only'
gives 0
writes_on a

says_soon() { # host command words
	until_on "$1" "$2 2>&1 | grep -q '$3' || ! sleep 3" || { on "$1" "$2"; fail "dom0-$1 never says: $3"; }
	on "$1" "$2"
}

say "--- a blackout, after which the volumes come late"
everywhere 'lvchange --setautoactivation n vg0/web'
loses_power a b
boots_alone a b
for host in a b; do listen_to $host; done
for host in a b; do says_soon $host 'cat /run/xen-drbd-auto/diary.json' late_disks; done
says_soon a 'xen-migrate status --fleet' 'drbdadm attach web'
[[ $out != *create-md* ]] || fail "status offers new metadata for a late volume"
everywhere 'lvchange -ay vg0/web && lvchange --setautoactivation y vg0/web'
writes_on a
says_soon a 'drbdadm dstate web' UpToDate/UpToDate
# The timer has seen the two copies.
says_soon a 'grep -A1 last_replicated /var/lib/xen-migrate/host.json' web

say "--- DRBD's link is cut at the standby, so that it stays cut when the home reboots"
# shellcheck disable=SC2016
on b 'port=$(drbdadm dump web | grep -oPm1 "192\.0\.2\.\d+:\K\d+") && tc qdisc add dev xenbr0 root handle 1: prio && for way in dport sport; do
	tc filter add dev xenbr0 parent 1: protocol ip u32 match ip $way $port 0xffff action drop || exit 1; done'
gives 0
cut_at=$EPOCHREALTIME
says_soon b 'drbdadm dstate web' '^Outdated/'
say "the standby is Outdated $(since "$cut_at") s after the cut"
writes_on a
says_soon a 'xen-migrate status --fleet' 'not replicated since'

say "--- the domU is stopped, and starts only on its newest data"
on a 'xen-migrate stop web'
gives 0
on b 'xen-migrate start web'
gives 3 'dom0-a has the current data'
on a 'xen-migrate start web'
gives 0 'web is now running on dom0-a'
writes_on a
on a 'drbdsetup show web'
gives 0 resource-only

say "--- the home reboots, and nobody types"
quietly a 'cat /proc/sys/kernel/random/boot_id'
first_boot=$out
on a 'systemd-run --on-active=2 reboot'
has_rebooted() {
	alive a || "$here/up" a 9>&- || fail "dom0-a does not boot"
	dom0 a "! grep -q $first_boot /proc/sys/kernel/random/boot_id" </dev/null
}
eventually has_rebooted || fail "dom0-a does not come back"
listen_to a
says_soon a 'xl list' '^web '
writes_on a
on a 'xen-drbd-auto status; drbdadm cstate web'
gives 0 WFConnection

say "--- the link is mended, and the disk grows"
on b 'tc qdisc del dev xenbr0 root'
gives 0
for host in a b; do says_soon $host 'drbdadm dstate web' UpToDate/UpToDate; done
says_soon a 'drbdadm cstate web' '^Connected'
everywhere 'dmesg -C'
on a 'xen-migrate disk grow web --size 24M --yes'
gives 0 'now has'
everywhere '! dmesg | grep -E "Sync(Source|Target)|Inconsistent" && ! drbdsetup show web | grep -w size'
# shellcheck disable=SC2016
on a '[ "$(dd if=$(drbdadm sh-dev web) bs=1M skip=9 iflag=direct status=none | tr -d "\0" | wc -c)" = 0 ]'
gives 0
writes_on a
verify_finds_nothing a web

say "--- it migrates"
on a 'xen-migrate migrate web'
gives 0 'web is now running on dom0-b'
writes_on b
volume_has_all a b
came_up_on a a a a
ran_once
