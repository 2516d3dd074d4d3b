# shellcheck shell=bash disable=SC2154
# More words for stories that install or upgrade Debian's packages. The Dom0s reach no archive, so this machine downloads for them.

# Runs apt-get with the sources and the installed packages of that Dom0, which may have another release than this machine.
apt_as() { # host word…
	local root=$RUN/apt-$1
	mkdir -p "$root/lists/partial"
	dom0 "$1" 'tar -C / -c etc/apt var/lib/dpkg/status' </dev/null | tar -C "$root" -x
	local options=(-qq -o "Dir::Etc::SourceList=$root/etc/apt/sources.list" -o "Dir::Etc::SourceParts=$root/etc/apt/sources.list.d"
		-o "Dir::State::Lists=$root/lists" -o "Dir::State::status=$root/var/lib/dpkg/status" -o "Dir::Cache=$root" -o APT::Sandbox::User=root)
	shift
	apt-get "${options[@]}" update && apt-get "${options[@]}" "$@"
}

# Puts the packages, and those that they need and the Dom0 lacks, into a new folder below $RUN.
download_for() { # host folder package…
	local folder=$RUN/$2
	rm -rf "$folder"
	mkdir -p "$folder/partial"
	apt_as "$1" -o "Dir::Cache::Archives=$folder" install --download-only --reinstall --no-install-recommends "${@:3}" ||
		fail "cannot be downloaded: ${*:3}"
}

send_folder() { # host folder
	tar -C "$RUN" -c "$2" | dom0 "$1" 'tar -C /srv -x' || fail "dom0-$1 does not take the packages"
}

installs() { # host package…
	download_for "$1" "$2" "${@:2}"
	send_folder "$1" "$2"
	on "$1" "DEBIAN_FRONTEND=noninteractive dpkg -i /srv/$2/*.deb"
	gives 0
}

# The only source of that Dom0 becomes one that has these packages and ours under later versions.
offers_upgrades() { # host package…
	local deb
	download_for "$1" upgrades "${@:2}"
	for deb in "$RUN"/upgrades/*.deb; do
		rm -rf "$RUN/unpacked"
		dpkg-deb -R "$deb" "$RUN/unpacked" || fail "$deb cannot be unpacked"
		sed -i 's/^Version: .*/&+next/' "$RUN/unpacked/DEBIAN/control"
		dpkg-deb -Znone -b "$RUN/unpacked" "$deb" >/dev/null || fail "$deb cannot be packed"
	done
	cp "$CACHE/debs/next/xen-drbd.deb" "$RUN/upgrades/"
	(cd "$RUN/upgrades" && dpkg-scanpackages . >Packages) || fail "the packages cannot be listed"
	send_folder "$1" upgrades
	on "$1" 'rm -f /etc/apt/sources.list.d/* && echo "deb [trusted=yes] file:/srv/upgrades ./" >/etc/apt/sources.list && apt-get update'
	gives 0
}

# needrestart restarts whatever it may, without a question.
types_apt() { # host words
	on "$1" "DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=a apt -y -o Dpkg::Use-Pty=0 $2"
	gives 0
}
