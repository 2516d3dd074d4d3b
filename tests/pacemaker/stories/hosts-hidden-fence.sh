# The home joins while its watchdog fence is under way, and a standby's fencer crashes. The home starts nothing before it is cut off again
fleet three --drbd-network
set_up --watchdog
# Behind silent switches, and without sbd's delay, the fence outlasts the boot.
for node in $NODES; do
	printf '#!/bin/sh\nsleep 20\nexit 1\n' >"$ROOTS/$node/bin/fence_plug"
	chmod +x "$ROOTS/$node/bin/fence_plug"
done
settings=$ROOTS/$a/root/etc/default/sbd
sed -i.before 's/^SBD_DELAY_START=.*/SBD_DELAY_START=0/' "$settings"
shows() { ./cluster run "$1" crm_mon --output-as=xml 2>/dev/null | grep "$2" >"$dir/said"; }
pending='<fence_event.*status="pending"'
./cluster kill $a >/dev/null
until_so "the fence begins" shows $b "$pending"
if grep -q "origin=\"$b\"" "$dir/said"; then origin=$b bystander=$c; else origin=$c bystander=$b; fi
lab power on --no-service $a >/dev/null
./cluster boot $a
until_so "$a has joined" shows $origin "<node name=\"$a\".* online=\"true\".* pending=\"false\" unclean=\"false\""
# The fencers exchange their history five seconds after a host has joined.
sleep 10
signal_daemon $bystander pacemaker-fence KILL
sleep 6
typed $a xen-migrate start $domu >"$dir/start" 2>&1 || :
if shows $origin "$pending"; then still_runs_on ''; fi
isolate $a
is_fenced $a
rm "$ROOTS"/*/bin/fence_plug
mv "$settings.before" "$settings"
