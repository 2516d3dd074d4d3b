# DRBD is down on the host that is to start the domU: the stop after the failed start gets nobody fenced
begin 3
operation start "timeout='30s'"
meta target-role Stopped
runs_on ""
settled
lab run $b drbdadm down web
move $b
meta target-role
start_has_failed() {
	any crm_mon -1 -f | grep -q "web.start.* on $b"
}
until_so "the start has failed" start_has_failed
meta target-role Stopped
settled
! is_off $b || fail "$b was fenced"
lab run $b drbdadm up web
refresh
meta target-role
until_so "web runs" runs_once
