# DRBD is cut, an hour is written, and the host dies: nothing is started on the old data
begin 3
lab cut $a $b --only drbd
disk_is $b Outdated
lab run $a xl destroy web
runs_on ""
runs_on $a
lab pass 3600
./cluster kill $a >/dev/null
sleep 20
still_runs_on ""
# The other host is still being asked to start it, and does when it has the last hour, too.
# A host that joins can cause an election, and a new DC does not know of that start: it would begin another on dom0-alpha.
ban $a
lab mend $a $b
boot $a
runs_on $b
settled
