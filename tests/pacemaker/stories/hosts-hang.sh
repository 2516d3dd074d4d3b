# The home hangs with its power on. It is switched off, and stays off
watched_fleet pair
./cluster freeze $a
lab cut $a $b >/dev/null
is_fenced $a
runs_on $b
