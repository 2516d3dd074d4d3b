# Xen frees memory as slowly as for a large guest: a restart waits for it, and a domU that the target refuses goes on within seconds
# shellcheck shell=bash disable=SC2154
# libxl takes this lock after it has removed a domain's name, and before it frees the memory (libxl_domain.c, devices_destroy_cb).
# It is held until /root/tool.held is removed, which `rest` does too.
frees_no_memory() { # a|b
	quietly "$1" 'setsid -f flock /run/xen/domid-history.lock sh -c "touch /root/tool.held; while [ -e /root/tool.held ]; do sleep 1; done" </dev/null >/dev/null 2>&1'
	until_on "$1" '[ -e /root/tool.held ]' || fail "the lock is not held on dom0-$1"
}
has_nameless_domain() { # a|b
	until_on "$1" 'xl list | grep -q "^(null) "' || fail "no domain waits for the lock on dom0-$1"
}
new_domu a

say "--- restart, without room for a second web"
dom0 a 'cat >/root/hog.cfg' <<-END
	name = "hog"
	type = "pvh"
	kernel = "/root/domu/vmlinuz"
END
on a 'echo "memory = $(($(xl info free_memory) - 40))" >>/root/hog.cfg && xl create -p -q /root/hog.cfg'
gives 0
frees_no_memory a
tool_starts a 'xen-migrate restart web'
has_nameless_domain a
# Long enough for a start that does not wait to fail, and within the minute that a small domain is waited for.
on a 'sleep 40; rm /root/tool.held'
tool_ends
gives 0 "web is now running on dom0-a"
on a 'xl destroy hog'
gives 0
lives_again a
expect_runs_on a

say "--- a refusal at the handover"
frees_no_memory b
# The copy takes 100 s, so the maintenance begins before its end.
tool_starts a 'xen-migrate migrate web --compress never --bwlimit 8Mbit'
mid_transfer a
on b 'xen-migrate maintenance --for 1h --reason story'
gives 0
until_on a 'grep -q "migrate2: refused" /run/xen-migrate/web.log' || fail "dom0-b does not refuse it"
refused_at=$SECONDS
until_on a 'xl list web | grep -q " [r-][b-]---- "' || fail "web stays suspended"
frozen=$((SECONDS - refused_at))
say "web went on $frozen s after the refusal"
# A source that waits for the target takes 120 s.
[ "$frozen" -le 30 ] || fail "that is too late"
has_nameless_domain b
on b 'rm /root/tool.held'
tool_ends
gives 1 "the target refused" "web is still running on dom0-a"
on b 'xen-migrate maintenance --end'
gives 0
until_on b '! xl list | grep -q "^(null) "' || fail "dom0-b does not free the memory"
expect_runs_on a
options_shut
record_is a none
record_is b none
beats_go_on a
