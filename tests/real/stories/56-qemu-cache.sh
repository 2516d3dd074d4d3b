# A PVH domU on a qcow2 image on OCFS2: what plain xl migrate does to its writes is reported; we move it only with --cold
# shellcheck shell=bash disable=SC2154
image=/srv/guests/web.qcow2

starts_on_a_new_image() {
	qemu-img create -q -f qcow2 "$RUN/qcow2" 4M && dom0 a "cat >$image && sync" <"$RUN/qcow2" || fail "no image"
	: >"$JOURNAL"
	on a 'xl create -q /etc/xen/web.cfg'
	gives 0
	writes_on a
}

# After a clean shutdown, qemu has written all that it had cached. Leaves in $out what the image lacks.
image_is_whole() {
	on b 'xl shutdown -w web'
	gives 0
	until_on b "! xl domid web >/dev/null 2>&1 && ! fuser -s $image" || fail "qemu does not close the image"
	dom0 b "cat $image" </dev/null >"$RUN/qcow2" || fail "the image cannot be read"
	out=$(qemu-img convert -f qcow2 -O raw "$RUN/qcow2" "$RUN/raw" 2>&1 && ledger web holds "$RUN/raw")
}

shares_r0 ocfs2
root_ssh
install_small_kernel || fail "no small kernel"
for host in a b; do
	listen_to $host
	small_config web "format=qcow2,vdev=xvda,access=w,target=$image" | dom0 $host 'cat >/etc/xen/web.cfg'
done

starts_on_a_new_image
on a 'xl migrate web dom0-b'
gives 0
writes_on b
if image_is_whole; then lost=no; else lost=yes; fi
say "after plain xl migrate: ${out:-no write lacks}"
echo "qemu-lost $lost" >>"$figures"

starts_on_a_new_image
on a 'xen-migrate migrate web'
gives 3 --cold
writes_on a
on a 'xen-migrate migrate web --cold'
gives 0
writes_on b
image_is_whole || fail "LOST: $out"
ran_once
replicas_agree
