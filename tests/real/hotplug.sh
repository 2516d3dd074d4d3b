# shellcheck shell=bash
# More words for stories: block-drbd, and guests that reboot. Sourced after story.sh.

SCRIPT=/etc/xen/scripts/block-drbd

# The Dom0 has the script of drbd-utils again. rest (pair.sh) puts ours back.
old_script() { # a|b
	on "$1" 'xen-drbd restore-block-drbd'
	gives 0 restored
}

our_script() { # a|b
	on "$1" 'xen-drbd replace-block-drbd'
	gives 0 kept
}

# Each call of the script is noted in /run/script.times: the verb, its beginning and its end.
timed_script() { # a|b
	dom0 "$1" "rm -f /run/script.times; mv $SCRIPT $SCRIPT.timed && cat >$SCRIPT && chmod 755 $SCRIPT" <<-END
		#!/bin/bash
		begin=\$EPOCHREALTIME
		$SCRIPT.timed "\$@"
		code=\$?
		echo "\$1 \$begin \$EPOCHREALTIME" >>/run/script.times
		exit \$code
	END
}

# The end of timed_script. The times go to the figures, as add-NAME and remove-NAME.
script_times() { # a|b name
	quietly "$1" "mv $SCRIPT.timed $SCRIPT && cat /run/script.times"
	[ "$rc" = 0 ] || fail "the script on dom0-$1 was never called: $out"
	awk -v name="$2" '{ printf "%s-%s %.2f\n", $1, name, $3 - $2 }' <<<"$out" | tee -a "$figures"
}

# r0.res has the fencing that the manual recommends, on both.
file_fences() {
	together 'a b' 0 'sed -i "/meta-disk/a disk { fencing resource-only; }" /etc/drbd.d/r0.res && drbdadm adjust r0 && sync'
	[ "${rcs[a]}${rcs[b]}" = 00 ] || fail "r0.res: ${outs[a]} ${outs[b]}"
	say "r0.res says fencing resource-only on both"
}

# The guest reboots, and counts on in a new domain on the same Dom0.
reboots_on() { # a|b
	local before
	quietly "$1" "xl domid $domu"
	before=$out
	on "$1" "xl reboot $domu"
	gives 0
	if ! until_on "$1" "id=\$(xl domid $domu 2>/dev/null) && [ \"\$id\" != $before ]"; then
		on "$1" "tail /var/log/xen/xl-$domu*.log"
		fail "it does not come back on dom0-$1"
	fi
	lives_again "$1"
}

# How many times r0 has been demoted on this Dom0 since its boot.
demotions() { # a|b
	dom0 "$1" 'dmesg | grep -c "drbd0: role( Primary -> Secondary )"' </dev/null
}

# The same, and its disk is Primary all the time.
reboots_as_primary_on() { # a|b
	local before
	before=$(demotions "$1")
	reboots_on "$1"
	[ "$(demotions "$1")" = "$before" ] || fail "r0 was demoted during the reboot"
}

# DRBD on this Dom0 has noticed that the other one is gone.
is_alone() { # a|b
	until_on "$1" '! drbdadm cstate r0 | grep -q "^Connected"' || fail "DRBD on dom0-$1 does not notice"
}
