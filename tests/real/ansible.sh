# shellcheck shell=bash
# More words for stories: Ansible on this machine works on the pair. Sourced after story.sh.

# On a copy, so that ansible-lint leaves nothing in the checkout.
passes_lint() { # playbook
	mkdir -p "$RUN/lint"
	cp "$1" "$RUN/lint/"
	(cd "$RUN/lint" && LC_ALL=C.UTF-8 ansible-lint --offline --strict --nocolor "$(basename "$1")") || fail "ansible-lint does not pass $1"
}

# The only source of packages on both Dom0s has version 2 of the empty package `patched`, and version 1 is installed.
has_an_upgrade() {
	local dir=$RUN/patches version host
	rm -rf "$dir"
	mkdir -p "$dir/package/DEBIAN"
	for version in 1 2; do
		printf 'Package: patched\nVersion: %s\nArchitecture: all\nMaintainer: root <root@localhost>\nDescription: empty\n' \
			"$version" >"$dir/package/DEBIAN/control"
		dpkg-deb -Znone --root-owner-group --build "$dir/package" "$dir/$version.deb" >/dev/null || fail "dpkg-deb builds no package"
	done
	{
		cat "$dir/package/DEBIAN/control"
		printf 'Filename: ./2.deb\nSize: %s\nSHA256: %s\n' "$(stat -c %s "$dir/2.deb")" "$(sha256sum <"$dir/2.deb" | cut -d' ' -f1)"
	} >"$dir/Packages"
	for host in a b; do
		tar -C "$dir" -c 1.deb 2.deb Packages | dom0 "$host" 'mkdir -p /srv/patches && tar -C /srv/patches -x' || fail "the packages for dom0-$host"
	done
	on_both 'rm -f /etc/apt/sources.list.d/*; echo "deb [trusted=yes] file:/srv/patches ./" >/etc/apt/sources.list; dpkg -i /srv/patches/1.deb'
}

# Ansible reaches the Dom0s by their names, on whichever port each has since its last boot.
ansible_config() {
	local host
	for host in a b; do
		cat <<-END
			Host dom0-$host
			ProxyCommand busybox nc 127.0.0.1 \$(cat "$RUN/$host.port")
			IdentityFile "$KEYS/harness"
			IdentitiesOnly yes
			UserKnownHostsFile /dev/null
			StrictHostKeyChecking no
			LogLevel ERROR
			ServerAliveInterval 20
		END
	done >"$RUN/ssh_config"
	cat >"$RUN/ansible.cfg" <<-END
		[defaults]
		home = $RUN/ansible
		interpreter_python = /usr/bin/python3
		timeout = 60
		[ssh_connection]
		pipelining = true
		ssh_common_args = -F "$RUN/ssh_config"
		control_path_dir = $(sockets)
	END
}

# Leaves its exit code in $rc, and in $rebooted the Dom0s that were booted again, in their order. QEMU ends when a Dom0 reboots.
playbook() { # argument…
	local pid host
	ansible_config
	say "ansible-playbook $*"
	ANSIBLE_CONFIG=$RUN/ansible.cfg LC_ALL=C.UTF-8 /usr/bin/ansible-playbook "$@" </dev/null 9>&- > >(while read -r line; do say "$line"; done) 2>&1 &
	pid=$!
	rebooted=
	while kill -0 "$pid" 2>/dev/null; do
		for host in a b; do
			alive "$host" && continue
			grep -aq 'reboot: Restarting system' "$RUN/$host.serial" || fail "dom0-$host has ended, and not by a reboot"
			"$here/up" "$host" 9>&- || fail "dom0-$host does not boot"
			rebooted=$rebooted$host
			unwatched=yes
		done
		sleep 1
	done
	rc=0
	wait "$pid" || rc=$?
}
