# Installed from the package: with an editor and xl, one domU gets another disk and a second is added; after a power failure one command starts both
# shellcheck shell=bash disable=SC2154
for host in a b; do
	dom0 $host 'cat >/root/xen-drbd.deb' <"$CACHE/debs/now/xen-drbd.deb" || fail "dom0-$host does not take the package"
	on $host 'sh /root/checkout/symlinks.sh uninstall >/dev/null && dpkg -i /root/xen-drbd.deb'
	gives 0
	keys_name $host /usr
done

# dom0-a gets the config of the current domU in drbd-auto, and dom0-b has none.
config_at_home() { # file disk
	config "$2"
	quietly a "mv /etc/xen/$domu.cfg /etc/xen/drbd-auto/$1"
	quietly b "rm /etc/xen/$domu.cfg"
}
standby_has() { # domU resource
	until_on b "grep -q drbd:$2, /var/lib/xen-migrate/configs/$1.cfg" 2>/dev/null || fail "dom0-b does not learn that $1 is on $2"
}

# Paused, web writes nothing to the disk that it is going to leave.
config_at_home 20-web.cfg 'drbd:r1,xvda,w'
on a 'xl create -q -p /etc/xen/drbd-auto/20-web.cfg'
gives 0
# The timer comes with the unit, as at a boot.
on a 'systemctl start xen-drbd-auto.service && systemctl is-active xen-drbd-sync.timer'
gives 0 active
standby_has web r1

on a 'xl destroy web'
config_at_home 20-web.cfg 'drbd:r0,xvda,w'
on a 'xl create -q /etc/xen/drbd-auto/20-web.cfg'
gives 0
born=yes
counts_on a
domus='web mail'
about mail
config_at_home 10-mail.cfg 'drbd:r1,xvda,w'
on a 'xl create -q /etc/xen/drbd-auto/10-mail.cfg'
gives 0
counts_on a
about web

# The promise is a minute, and these machines are slow.
sleep 90
standby_has web r0
standby_has mail r1
on a 'systemctl show -p Result xen-drbd-sync.service; echo "lines: $(journalctl -q --no-pager -u xen-drbd-sync.service | wc -l)"'
gives 0 "Result=success" "lines: 0"

loses_power a
is_alone b
until_on b '! drbdadm cstate r1 | grep -q "^Connected"' || fail "DRBD r1 on dom0-b does not notice"
on b "xen-migrate failover ALL --host dom0-a --reason 'power supply burnt' --yes"
gives 0 "Can be started on dom0-b: mail, web" "2 of 2 domUs of dom0-a were started"
lives=2
each counts_on b
comes_up a
