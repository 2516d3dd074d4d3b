# shellcheck shell=bash
# More words for stories: domUs of 8 MiB (small/domu.c), which are judged from outside the Dom0s (small/ledger).

# What they have said on all Dom0s, in the order in which it was heard.
JOURNAL=$RUN/journal

install_small_kernel() {
	local host
	gcc -m32 -O1 -ffreestanding -fno-pic -fno-stack-protector -mgeneral-regs-only -nostdlib -static -no-pie \
		-Wl,-Ttext-segment=0x100000,--build-id=none -o "$RUN/small" "$here/small/domu.c" || return 1
	for host in $REAL_HOSTS; do dom0 "$host" 'cat >/root/domu/small' <"$RUN/small" || return 1; done
}

small_config() { # domU disk
	cat <<-END
		name   = "$1"
		type   = "pvh"
		kernel = "/root/domu/small"
		memory = 8
		shadow_memory = 8
		disk   = [ "$2" ]
		on_crash = "destroy"
	END
}

# What they say on a Dom0 goes into the journal, until it loses its power. A line that was cut off has no \r, and is left out.
listen_to() { # host
	local pid
	pid=$(cat "$RUN/$1.pid")
	[ "$(cat "$RUN/$1.heard" 2>/dev/null)" != "$pid" ] || return 0
	dom0 "$1" 'xl set-parameters guest_loglvl=all' </dev/null || fail "Xen on dom0-$1 does not show what domUs say"
	echo "$pid" >"$RUN/$1.heard"
	setsid -f sh -c 'tail -n +1 -s 0.1 --pid "$1" -f "$2" | sed -Eun "$3"' - "$pid" "$RUN/$1.serial" \
		"s/.*\(d[0-9]+\) ([a-z]+ (up|beat|error) [0-9]+ [0-9]+)\r+\$/$1 \1/p" >>"$JOURNAL" 2>/dev/null </dev/null 9>&-
}

ledger() { "$here/small/ledger" "$JOURNAL" "$@" 2>&1; } # domU verb [disk]

has_beats() { [ "$(grep -c "^$1 $domu beat " "$JOURNAL")" -ge "$2" ]; } # host count

# It confirms two more writes there.
writes_on() { # host
	eventually has_beats "$1" $(($(grep -c "^$1 $domu beat " "$JOURNAL") + 2)) || fail "$domu does not write on dom0-$1"
	say "$domu writes on dom0-$1"
}

# It was started on these Dom0s, in this order, and no more often.
came_up_on() { # host…
	local hosts
	hosts=$(sed -n "s/ $domu up .*//p" "$JOURNAL" | xargs)
	[ "$hosts" = "$*" ] || fail "$domu came up on: $hosts; expected: $*"
}

ran_once() {
	local why
	why=$(ledger "$domu" once) || fail "$domu: $why"
}

# The disks below DRBD have every confirmed write that no warning has given up. Their Dom0s may be off.
writes_are_on() { # host…
	local host why
	for host; do
		why=$(ledger "$domu" holds "$(disk_file "$host" "$resources")") || fail "LOST: $domu on dom0-$host: $why"
	done
}

# The operator has accepted the data with which it has just come up on this Dom0, without the later writes of a dead one.
gives_up_writes_that_lack_on() { # host
	local lines
	lines=$(awk -v host="$1" -v domu="$domu" '$2 != domu { next }
		$3 == "up" { if ($1 == host) for (n in beats) if (n + 0 > $4) lost[n] = beats[n]; delete beats }
		$3 == "beat" { beats[$4] = $1 " " $2 " given-up " $4 " " $5 }
		END { for (n in lost) print lost[n] }' "$JOURNAL")
	[ -z "$lines" ] || echo "$lines" >>"$JOURNAL"
}
