# shellcheck shell=bash
# More words for stories: other guests and hosts than the usual ones. Sourced after story.sh.

ISO=/srv/counter.iso

has_iso() { # a|b…
	together "$*" 0 "cp /root/domu/counter.iso $ISO"
}

# An HVM domU that boots from $ISO (guest/counter.s), with an empty second CD drive and a network card on the default bridge.
# With less memory or shadow memory, Xen sometimes fails to restore it.
hvm_config() {
	local host
	for host in a b; do
		dom0 "$host" "cat >/etc/xen/$domu.cfg" <<-END
			name   = "$domu"
			type   = "hvm"
			memory = 64
			shadow_memory = 8
			vga    = "none"
			vnc    = 0
			boot   = "d"
			disk   = [ 'drbd:$resources,hda,w', 'file:$ISO,hdc:cdrom,r', ',hdd:cdrom,r' ]
			vif    = [ 'mac=00:16:3e:00:00:01' ]
			serial = "chardev:log"
			device_model_args = [ "-chardev", "file,id=log,append=on,path=/var/log/xen/console/guest-$domu.log" ]
		END
	done
	# No driver of the guest ever connects them.
	disk_state=1
}

# The usual domU, but pygrub finds its kernel on r1. It counts on r0.
pygrub_config() {
	local host
	quietly a 'drbdadm primary r1 && dd if=/root/domu/boot.img of=/dev/drbd1 bs=1M conv=fsync && udevadm settle && drbdadm secondary r1'
	[ "$rc" = 0 ] || fail "the boot disk: $out"
	for host in a b; do
		dom0 "$host" "cat >/etc/xen/$domu.cfg" <<-END
			name   = "$domu"
			type   = "pvh"
			bootloader = "pygrub"
			memory = 104
			disk   = [ 'drbd:r1,xvdb,w', 'drbd:r0,xvda,w' ]
			vif    = [ 'mac=00:16:3e:00:00:01,bridge=xenbr0' ]
		END
	done
}
