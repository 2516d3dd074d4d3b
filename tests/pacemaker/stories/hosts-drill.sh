# A person has the healthy home fenced with stonith_admin. It is switched off, and its domU fails over
watched_fleet pair
./cluster run $b stonith_admin --fence $a >"$dir/said" 2>&1 || fail "the drill is refused"
is_fenced $a
writes_on $b
