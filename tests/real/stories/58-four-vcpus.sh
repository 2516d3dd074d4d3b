# A guest with four busy vCPUs under credit2 and credit: --max-pause slows it, and no cap of ours stalls a vCPU for longer than the limit
# shellcheck shell=bash disable=SC2154
# The caps are judged. The stalls are for a person to judge, like all times here.

# In seconds, by the Dom0's own clock.
stall_under_cap() { # scheduler cap
	on a "xl sched-$1 -d web -c $2 && python3 /root/stalls \$(xl domid web) 4 12 && xl sched-$1 -d web -c 0"
	gives 0
}

slowed_under() { # scheduler
	local lowest at_two
	dom0 a 'cat >/root/stalls' <"$here/small/stalls"
	slow_link 8mbit
	on a 'xl create -q /etc/xen/web.cfg'
	gives 0
	stall_under_cap "$1" 2
	at_two=$out

	on a 'xen-migrate migrate web -v --max-pause 1s'
	lowest=$(sed -n 's/.* has \([0-9]*\) % of a CPU.*/\1/p' <<<"$out" | sort -n | head -1)
	[ -n "$lowest" ] || fail "the guest needed no slowing, so nothing was shown"
	[ "$lowest" -ge 14 ] || fail "the guest was capped at $lowest %"
	# A guest that cannot be slowed enough stays where it is.
	if [ "$rc" = 0 ]; then
		on a 'xen-migrate reverse web'
		gives 0
	else
		gives 1 --max-pause "still running on dom0-a"
	fi
	expect_runs_on a
	on a "xl sched-$1 -d web"
	[ "${out##* }" = 0 ] || fail "the cap was left"

	stall_under_cap "$1" "$lowest"
	say "$1: the longest stall of a vCPU is $out s at our lowest cap of $lowest %, and $at_two s at 2 %; the limit is 1 s"
	on a 'xl destroy web'
	gives 0
	together 'a b' 0 'tc qdisc del dev xenbr0 root'
}

install_small_kernel || fail "the small kernel does not build"
for host in a b; do
	{
		small_config web drbd:r0,xvda,w
		echo 'vcpus = 4'
	} | dom0 $host 'cat >/etc/xen/web.cfg'
done
slowed_under credit2

loses_power a
spends_the_pair
REAL_SCHEDULER=credit comes_up a
slowed_under credit
