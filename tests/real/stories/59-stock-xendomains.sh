# A Dom0 with Debian's own xendomains settings reboots under a running domU, right after the package was installed. Nothing is saved or restored
# shellcheck shell=bash disable=SC2154,SC2034
spends_the_pair
from_the_package_with_keys
on a 'grep -x -e XENDOMAINS_SAVE=/var/lib/xen/save -e XENDOMAINS_RESTORE=true /etc/default/xendomains && systemctl enable --now xendomains &&
	systemctl is-active xen-drbd-sync.timer xen-drbd-shutdown.service'
gives 0 XENDOMAINS_SAVE XENDOMAINS_RESTORE
on a 'systemctl enable drbd && mv /etc/xen/web.cfg /etc/xen/drbd-auto/ && xen-drbd-auto start'
gives 0 'web: started'
born=yes
counts_on a

say "--- a stop by hand touches no domU"
on a 'systemctl restart xen-drbd-shutdown && xen-drbd-auto stop'
gives 0
counts_on a

say "--- the reboot"
# This image stands for one that an earlier shutdown has left. The domU also stays in the list now when it powers off.
on a 'mkdir -p /var/lib/xen/save && xl save -c web /var/lib/xen/save/earlier'
gives 0
counts_on a
shuts_down a
gives 0 'Shutting down web'
[[ $out != *'has not shut down'* ]] || fail "it has waited for a domU that was off"
# drbd.service has not been started in this boot, and the resources have left in order all the same.
on b 'dmesg | grep -c "conn( Connected -> TearDown"'
gives 0
"$here/up" a 9>&- || fail "dom0-a does not boot"
watch_beats a
until_on a 'xl domid web' || fail "web does not start at the boot"
lives=2
counts_on a
on a 'ls -A /var/lib/xen/save'
gives 0
[ "$out" = .earlier.not-restored ] || fail "the images are: $out"

say "--- a timer that has stopped"
on a 'systemctl stop xen-drbd-sync.timer xen-drbd-sync.service && rm -f /run/xen-migrate/sync-timer && xen-migrate status --exit-code'
gives 1 'xen-drbd-sync.timer does not run'
