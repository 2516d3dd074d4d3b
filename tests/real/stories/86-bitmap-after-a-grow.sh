# An unused disk grows into space that is not zero. At its next attach, no replica finds marks that no write has made
# Needs: three Dom0s, DRBD 9
# Disks: 512M
# shellcheck shell=bash disable=SC2154
spends_the_pair
volume_groups
common_section
root_ssh_from a
# A page of the bitmap covers 128 MiB, so the grown disk needs a second one. That comes to lie here.
in_the_pair everywhere "tr '\\0' x </dev/zero | head -c 16M >/run/dirt &&
	for disk in vdb vdc; do dd if=/run/dirt of=/dev/\$disk bs=4M seek=34 oflag=direct status=none || exit; done; rm /run/dirt"
adds_a_small_disk a b

on a 'xen-migrate disk grow web --size 140M --yes && ! drbdsetup events2 --now web | grep Primary'
gives 0 'now has'
has_grown_by_zeros a b

say "--- each attaches its disk alone"
# One after the other: DRBD may refuse two changes at once.
for host in b a; do
	on $host 'drbdadm down web'
	gives 0
done
for host in a b; do
	on $host 'lvs --noheadings -o seg_pe_ranges vg0/web && drbdadm up web && drbdsetup events2 --now --statistics web && drbdadm down web'
	gives 0 out-of-sync:0
	grep -qE '/dev/vd[bc]:0-14[0-9]\b' <<<"$out" || fail "the metadata is not in the dirty space, so nothing was shown"
done

in_the_pair everywhere 'drbdadm up web && drbdadm wait-connect web'
until_on a 'drbdsetup events2 --now web | grep -q peer-disk:UpToDate' || fail "the replicas do not become UpToDate"
starts_on_its_volume a
volume_has_all a b
