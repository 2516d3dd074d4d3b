# The domU is to stop while it has no domain, in the middle of its reboot: it does not come back
begin 3
operation monitor "interval='600s'"
settled
# The next domain appears when the stop has found none three times.
instead_of_xl $a '[ "$*" != list ] || echo >>'"$dir/looks"'; exec "$xl" "$@"'
lab run $a xl destroy web
: >"$dir/looks"
meta target-role Stopped
until_so "the stop has looked" awk 'END { exit NR < 3 }' "$dir/looks"
lab run $a xl create /etc/xen/web.cfg >/dev/null 2>&1 || :
settled
runs_on ""
nothing_failed
xl_again $a
meta target-role
until_so "web runs" runs_once
