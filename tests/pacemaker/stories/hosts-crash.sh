# The home loses its power. Its domUs start by themselves
# Ways: pair three article
[ $way != article ] || domu=my-domu-1
watched_fleet $way
./cluster kill $a >/dev/null
status_says 'the failover is complete' $b
runs_once || fail "$domu runs on '$(runs)'"
succeeds "$(runs | tr -d ' ')" xen-migrate history $domu
grep -q Pacemaker "$dir/said" || fail "the history does not name the cluster"
