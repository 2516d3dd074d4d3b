#!/bin/sh
# One copy of the executable, the names it answers to, and what starts it at boot. `xen-drbd install` runs this same script.
#
# Everything is looked at before anything is touched: what is not ours is refused, and then nothing has happened. The table, the state file, the keys
# and the domUs' configs are the operator's; nothing here touches them.
# Folders that were not there are noted in PREFIX/bin/.xen-drbd.made, so that uninstall takes those and no others. Others than root may write in
# /usr/local/bin on some systems: the note is believed only where it is a plain file of whoever installs, and only for folders that we need.
set -euf

NAMES="xen-migrate xen-drbd-auto migrate2"
INIT=xen-drbd-auto
EVACUATE=xen-drbd-evacuate
UNITS="$INIT.service $EVACUATE.service xen-drbd-return.service xen-drbd-metrics.service xen-drbd-metrics.timer xen-drbd-sync.service xen-drbd-sync.timer"
UNITS="$UNITS xen-drbd-shutdown.service xen-drbd-no-restore.service"
SCRIPT=/etc/xen/scripts/block-drbd
SCRIPT_MARK="# block-drbd of xen-drbd."
HELPER_PARAMETER=/sys/module/drbd/parameters/usermode_helper
HELPER_MARK="# DRBD calls xen-drbd, which passes each event on to drbdadm."

usage() {
	cat <<END
Usage: [DESTDIR=DIR] [PREFIX=DIR] $0 install|uninstall [--from BINARY] [--share DIR]

  install    copy the executable, make its links, its units and init scripts; start the timer
  uninstall  remove what is ours
  status     say what is there (in a clone: ./symlinks.sh status)

  replace-block-drbd  use our hotplug script for drbd: disks, and keep the old one
  restore-block-drbd  put the old one back
  add-drbd-helper     have DRBD call xen-drbd, as install does

  --from BINARY  the executable to copy (default: $from)
  --share DIR    man pages and completion (default: $share;
                 cargo run -p xen-drbd-man -- target makes them)
  PREFIX         where bin/, lib/ and share/ are (default: /usr/local)
  DESTDIR        put in front of every path, for packages and tests; links do not contain it

Exit codes: 0 done or already so, 1 refused or failed (status: something is missing or not ours), 2 usage.
END
}

say() {
	printf '%s\n' "$*"
}

complain() {
	printf '%s: %s\n' "${0##*/}" "$*" >&2
}

misused() {
	complain "$*"
	usage >&2
	exit 2
}

# A thing in our way, told once.
refused=
refuse() {
	case $refused in *"$1"*) return ;; esac
	complain "$1"
	refused="$refused$1"
}

stop_if_refused() {
	[ -n "$refused" ] || return 0
	complain "nothing was touched"
	exit 1
}

is_there() {
	[ -e "$1" ] || [ -L "$1" ]
}

what_is() {
	if [ -L "$1" ]; then
		printf 'a symbolic link to %s' "$(readlink "$1")"
	elif [ -d "$1" ]; then
		printf 'a folder'
	else
		printf 'a file'
	fi
}

# Calls a function for everything that is installed, with its path, and either `link TARGET` or the command that prints it.
each() {
	"$1" "$PREFIX/bin/xen-drbd" cat "$from"
	for name in $NAMES; do "$1" "$PREFIX/bin/$name" link xen-drbd; done
	"$1" "/etc/init.d/$INIT" link "$PREFIX/bin/$INIT"
	for name in $UNITS; do "$1" "$units/$name" unit "$name"; done
	"$1" "$evacuate" unit "$EVACUATE"
	each_of_helper "$1"
	# A plain file there is the package's, or the operator's own copy. Ours is a link, which the package can replace without a question.
	if [ -L "$DESTDIR/etc/init.d/$EVACUATE" ] || [ ! -f "$DESTDIR/etc/init.d/$EVACUATE" ]; then
		"$1" "/etc/init.d/$EVACUATE" link "$evacuate"
	fi
}

each_of_helper() {
	"$1" "$helper" link ../../bin/xen-drbd
	if fits_the_module; then "$1" "$module_options" options_of_module; fi
}

# With a longer path, or one that is not one plain word, the module would not load.
fits_the_module() {
	case $helper in *[!A-Za-z0-9/._+-]*) return 1 ;; esac
	[ ${#helper} -lt 80 ]
}

options_of_module() {
	printf '%s\noptions drbd usermode_helper=%s\n' "$HELPER_MARK" "$helper"
}

# The same for the man pages and the completion. zsh looks elsewhere for what no package has brought.
each_page() {
	[ -d "$share" ] || return 0
	for page in $(cd -- "$share" && find . -type f ! -name 'xen-drbd-lab.1' | LC_ALL=C sort); do
		to=$PREFIX/share/${page#./}
		case $PREFIX:$page in
		/usr:*) ;;
		*:./zsh/*) to=$PREFIX/share/zsh/site-functions/${page##*/} ;;
		esac
		"$1" "$to" cat "$share/${page#./}"
	done
}

# The executable contains its units and the init script for evacuation. $1: which.
unit() {
	"$from" unit "$1" | sed "s,/usr/bin/,$PREFIX/bin/,"
}

# Whether a file is our executable, one of its units or init scripts, or a page made from its command lines.
has_our_mark() {
	[ -f "$1" ] && LC_ALL=C grep -qE -e '^# Provides: +xen-drbd-(auto|evacuate)$' -e '/xen-drbd-auto daemon --start$' \
		-e '^Documentation=man:xen-(migrate|drbd-auto)\(8\)$' -e 'ade from .*command line.* Do not edit\.$' -e "^$HELPER_MARK\$" "$1"
}

# $1: a path. $2: link, where a link of ours is expected.
is_ours() {
	if [ "$2" != link ]; then
		[ ! -L "$1" ] && has_our_mark "$1"
	elif [ -L "$1" ]; then
		case $(readlink "$1") in
		xen-drbd | ../../bin/xen-drbd | "$PREFIX/bin/xen-drbd" | "$PREFIX/bin/$INIT" | "$units"/xen-drbd-* | "$evacuate") ;;
		*) return 1 ;;
		esac
	else
		return 1
	fi
}

# Refuses whatever stands where a folder is needed. What is missing of it will be made.
news=
look_for_folder() {
	way=$1
	while [ -n "$way" ] && ! is_there "$DESTDIR$way"; do
		news="$news$way
"
		way=${way%/*}
	done
	way=$DESTDIR$way
	if [ ! -d "$way/" ]; then
		refuse "$way is $(what_is "$way"), and a folder is needed there: move it away"
	elif [ ! -w "$way/" ] || [ ! -x "$way/" ]; then
		refuse "$way is a folder where user $(id -un) may not write: be root, or choose another PREFIX or DESTDIR"
	fi
}

look() {
	look_for_folder "${1%/*}"
	if is_there "$DESTDIR$1" && ! is_ours "$DESTDIR$1" "$2"; then
		refuse "$DESTDIR$1 is $(what_is "$DESTDIR$1") that is not ours: move it away, or choose another PREFIX"
	fi
}

look_at_page() {
	# A name with a blank comes here in pieces, and is refused for them.
	has_our_mark "$3" || refuse "$3 is no page that cargo run -p xen-drbd-man has made: move it away, or say --share DIR"
	look "$@"
}

# The note is one plain file of our own, under this name only, that nobody else may write.
look_at_note() {
	if is_there "$made" && [ -z "$(find "$made" -prune -type f -links 1 -user "$(id -u)" ! -perm -020 ! -perm -002)" ]; then
		refuse "$made is $(what_is "$made"), not the note that this user keeps here: be the user who installed, or find out who put it there and move it away"
	fi
}

# $1: a path. The rest: what it is to be, as `each` has it.
put() {
	path=$DESTDIR$1
	shift
	mkdir -p -- "${path%/*}"
	if [ "$1" = link ]; then
		if [ -L "$path" ]; then
			say "already so $path -> $(readlink "$path")"
		else
			ln -s -- "$2" "$path"
			say "linked     $path -> $2"
		fi
	elif "$@" | cmp -s - "$path"; then
		say "already so $path"
	else
		# Beside it and then renamed: whoever starts it meanwhile gets the old one or the new one, never half of one.
		new=$(mktemp "${path%/*}/.xen-drbd.XXXXXX")
		"$@" >"$new"
		case $path in
		*/bin/xen-drbd | "$DESTDIR$spare" | "$script" | "$DESTDIR$evacuate") chmod 0755 "$new" ;;
		*) chmod 0644 "$new" ;;
		esac
		mv -f -- "$new" "$path"
		new=
		say "copied     $path"
	fi
}

# The folders that were made until now, and those that will be.
note() {
	{
		printf '%s' "$news"
		if [ -f "$made" ]; then cat -- "$made"; fi
	} | LC_ALL=C sort -u
}

# Xen's hotplug script. It is no link: the path may be a conffile of drbd-utils, and dpkg would follow a link and overwrite the executable.
# $1: the executable.
hotplug_script() {
	printf '#!/bin/sh\n%s\n' "$SCRIPT_MARK"
	printf "exec '%s' block-drbd \"\$@\"\n" "$(printf %s "$1" | sed "s/'/'\\\\''/g")"
}

# With more lines than ours, it is the operator's.
script_is_ours() {
	[ -f "$script" ] && [ ! -L "$script" ] && grep -qxF "$SCRIPT_MARK" "$script" && [ "$(wc -l <"$script")" -eq 3 ]
}

script_runs_this_executable() {
	script_is_ours && hotplug_script "$executable" | cmp -s - "$script"
}

put_script() {
	put "$SCRIPT" hotplug_script "$executable"
	if is_ours "$DESTDIR$spare" file; then
		rm -f -- "$DESTDIR$spare"
		rmdir -- "$DESTDIR${spare%/*}" 2>/dev/null || true
	fi
}

add_script() {
	if script_is_ours || ! is_there "$script"; then
		put_script
	else
		say "left as is $script (to use ours: xen-drbd replace-block-drbd)"
	fi
}

# Frees a path: what is there becomes PATH.~1~, or gets the next free number.
set_aside() {
	is_there "$1" || return 0
	number=1
	while is_there "$1.~$number~"; do number=$((number + 1)); done
	mv -- "$1" "$1.~$number~"
}

replace_script() {
	case $executable in
	*/bin/xen-drbd) ;;
	*) refuse "$executable is not installed: install it, and then run xen-drbd replace-block-drbd" ;;
	esac
	look_for_folder "${SCRIPT%/*}"
	if [ -d "$script" ]; then refuse "$script is a folder: move it away"; fi
	stop_if_refused
	if is_there "$script" && ! script_is_ours; then
		set_aside "$old_script"
		cp -Pp -- "$script" "$old_script"
		say "kept       $old_script (to undo: xen-drbd restore-block-drbd)"
	fi
	put_script
}

restore_script() {
	if is_there "$script" && ! script_is_ours; then
		say "already so $script is not ours"
		return
	fi
	is_there "$old_script" || refuse "there is no $old_script to put back"
	stop_if_refused
	mv -f -- "$old_script" "$script"
	say "restored   $script"
}

# The executable is about to go, and no domU with a drbd: disk could reboot without it.
keep_script() {
	script_runs_this_executable || return 0
	put "$spare" cat "$DESTDIR$executable"
	put "$SCRIPT" hotplug_script "$spare"
}

remove_script() {
	script_runs_this_executable || return 0
	if is_there "$old_script"; then
		restore_script
	elif [ -f "$DESTDIR$executable" ]; then
		keep_script
		say "DomUs with drbd: disks need these two files to start and to reboot. If you have none, delete both."
	else
		complain "$script runs $executable, which is gone: domUs with drbd: disks cannot start or reboot"
	fi
}

# A module that is loaded already has not read the options. A helper that the operator has chosen stays.
activate_helper() {
	[ -f "$DESTDIR$HELPER_PARAMETER" ] && fits_the_module || return 0
	case $(cat -- "$DESTDIR$HELPER_PARAMETER") in
	"$helper") ;;
	/sbin/drbdadm | /usr/sbin/drbdadm | */xen-drbd/drbd-helper) set_helper "$helper" ;;
	*) say "left as is $DESTDIR$HELPER_PARAMETER (DRBD does not call xen-drbd)" ;;
	esac
}

deactivate_helper() {
	if [ -f "$DESTDIR$HELPER_PARAMETER" ] && [ "$(cat -- "$DESTDIR$HELPER_PARAMETER")" = "$helper" ]; then
		set_helper /sbin/drbdadm
	fi
}

# The kernel would take a line end for a part of the path. In a container the file is read-only.
set_helper() {
	if printf %s "$1" >"$DESTDIR$HELPER_PARAMETER"; then say "set        $DESTDIR$HELPER_PARAMETER to $1"; fi
}

add_helper() {
	case $executable in
	*/bin/xen-drbd) ;;
	*) refuse "$executable is not installed: run $executable install" ;;
	esac
	each_of_helper look
	stop_if_refused
	each_of_helper put
	activate_helper
}

runs_systemd() {
	[ -z "$DESTDIR" ] && [ -d /run/systemd/system ]
}

# These start no domU, so they need not wait for the operator.
start_safeguards() {
	runs_systemd || return 0
	if systemctl enable "$units/xen-drbd-no-restore.service" "$units/xen-drbd-shutdown.service" "$units/xen-drbd-sync.timer" &&
		systemctl start xen-drbd-shutdown.service xen-drbd-sync.timer; then
		say "started    xen-drbd-shutdown.service and xen-drbd-sync.timer"
	else
		complain "xen-drbd-shutdown.service and xen-drbd-sync.timer could not be started"
	fi
}

install_all() {
	if ! has_our_mark "$from" || ! unit "$INIT.service" 2>/dev/null | grep -q ExecStart; then
		complain "$from is not the executable xen-drbd: build it (cargo build --release), or say --from BINARY"
		exit 1
	fi
	if ! unit "$EVACUATE" 2>/dev/null | grep -q "Provides: *$EVACUATE"; then
		complain "$from is older than this script: build it again (cargo build --release), or run its own installer: $from install"
		exit 1
	fi
	look_at_note
	mkdir -p -- "$DESTDIR/"
	each look
	each_page look_at_page
	if [ -d "$DESTDIR/etc/xen" ]; then look_for_folder "$auto"; fi
	if [ -d "${script%/*}" ]; then look_for_folder "${SCRIPT%/*}"; fi
	stop_if_refused
	if [ -n "$news" ]; then put "${made#"$DESTDIR"}" note; fi
	each put
	each_page put
	activate_helper
	if [ -d "${script%/*}" ]; then add_script; fi
	if [ -d "$DESTDIR/etc/xen" ]; then
		mkdir -p -- "$DESTDIR$auto"
	else
		say "left out   $auto (no $DESTDIR/etc/xen: is this a Dom0?)"
	fi
	# Until now its init script was started at boot: systemd reads none beside a unit.
	if [ -d "$DESTDIR/etc/systemd/system" ] && [ -n "$(find "$DESTDIR/etc/rc2.d" -name "S??$INIT" 2>/dev/null)" ] && ! is_there "$DESTDIR$wanted"; then
		put "$wanted" link "$unit"
	fi
	start_safeguards
	say "To start domUs at boot:  systemctl enable $unit"
	say "  without systemd:       update-rc.d $INIT defaults"
	say "    and in /etc/crontab: * * * * * root $PREFIX/bin/xen-migrate check --sync-only"
	say "To evacuate at shutdown: systemctl enable --now $EVACUATE"
	say "  without systemd:       update-rc.d $EVACUATE defaults && service $EVACUATE start"
	say "For Prometheus:          systemctl enable --now xen-drbd-metrics.timer"
}

remove() {
	if is_ours "$DESTDIR$1" "$2"; then
		rm -f -- "$DESTDIR$1"
		say "removed    $DESTDIR$1"
	elif is_there "$DESTDIR$1"; then
		say "left as is $DESTDIR$1 ($(what_is "$DESTDIR$1"), not ours)"
	fi
}

# Whether an installation can have made a folder.
may_be_ours() {
	case $1 in
	*/..*) return 1 ;;
	"$auto" | "$PREFIX/share" | "$PREFIX/share"/*) return 0 ;;
	esac
	for needed in "$PREFIX/bin" "$units" /etc/init.d "${helper%/*}" "${module_options%/*}"; do
		case $needed/ in "$1"/*) return 0 ;; esac
	done
	return 1
}

# Removes the links that systemctl enable has made.
disable_units() {
	for name in $UNITS; do
		for target in multi-user timers; do remove "/etc/systemd/system/$target.target.wants/$name" link; done
	done
}

uninstall_all() {
	look_at_note
	stop_if_refused
	remove_script
	deactivate_helper
	each remove
	# One that is left is the package's, and so are the folder and what starts it at boot.
	if is_there "$DESTDIR/etc/init.d/$INIT"; then packaged=yes; else packaged=; fi
	if [ -z "$packaged" ]; then
		disable_units
		if runs_systemd; then systemctl stop xen-drbd-shutdown.service xen-drbd-sync.timer || true; fi
	fi
	if [ -d "$DESTDIR$PREFIX/share" ]; then
		find "$DESTDIR$PREFIX/share/" -type f \( -name '*xen-*' -o -name 'migrate*' \) | while IFS= read -r page; do
			if has_our_mark "$page"; then remove "${page#"$DESTDIR"}" page; fi
		done
	fi
	folders=$(note | LC_ALL=C sort -r)
	rm -f -- "$made"
	printf '%s\n' "$folders" | while IFS= read -r folder; do
		if [ -z "$folder" ]; then continue; fi
		if ! may_be_ours "$folder"; then
			say "left as is $DESTDIR$folder (noted, but nothing that this script makes)"
		elif [ "$folder" = "$auto" ] && [ -n "$packaged" ]; then
			continue
		elif [ ! -L "$DESTDIR$folder" ] && rmdir -- "$DESTDIR$folder" 2>/dev/null; then
			say "removed    $DESTDIR$folder"
		fi
	done
	if is_there "$DESTDIR$auto"; then say "left as is $DESTDIR$auto"; fi
	say "If it was started at boot without systemd: update-rc.d $INIT remove; update-rc.d $EVACUATE remove"
}

tell() {
	if ! is_there "$DESTDIR$1"; then
		say "missing    $DESTDIR$1"
		all=no
	elif is_ours "$DESTDIR$1" "$2"; then
		say "ours       $DESTDIR$1"
	else
		say "not ours   $DESTDIR$1 ($(what_is "$DESTDIR$1"))"
		all=no
	fi
}

# $1: what it is called, $2: the path. The note has a path on each line, and compares them as they are written.
check_path() {
	case $2/ in
	*"
"*) misused "$1 must be one line, and there is a line break in it" ;;
	*/../*) misused "$1 must be a path without ..: $2" ;;
	esac
}

# The same path without // and /./ and without a slash at its end.
tidy() {
	printf '%s\n' "$1" | LC_ALL=C sed -e 's,//*,/,g' -e ':again' -e 's,/\./,/,' -e 't again' -e 's,/\.$,,' -e 's,/$,,'
}

absolute() {
	case $1 in
	/* | "") printf '%s\n' "$1" ;;
	*) printf '%s\n' "$PWD/$1" ;;
	esac
}

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
from=$here/target/release/xen-drbd
share=$here/target/share
verb=
while [ $# -gt 0 ]; do
	case $1 in
	install | uninstall | status | replace-block-drbd | restore-block-drbd | add-block-drbd | remove-block-drbd | add-drbd-helper | remove-drbd-helper)
		[ -z "$verb" ] || misused "one verb at a time, not $verb and $1"
		verb=$1
		;;
	--from=?* | --share=?*)
		word=${1%%=*} value=${1#*=}
		shift
		set -- "$word" "$value" "$@"
		continue
		;;
	--from | --share)
		[ -n "${2:-}" ] || misused "$1 wants a path"
		if [ "$1" = --from ]; then from=$(absolute "$2"); else share=$(absolute "$2"); fi
		shift
		;;
	-h | --help)
		usage
		exit 0
		;;
	*) misused "what is $1?" ;;
	esac
	shift
done

PREFIX=${PREFIX:-/usr/local}
case $PREFIX in
/*) ;;
*) misused "PREFIX must begin with a slash: $PREFIX" ;;
esac
check_path PREFIX "$PREFIX"
PREFIX=$(tidy "$PREFIX")
DESTDIR=$(absolute "${DESTDIR:-}")
check_path DESTDIR "$DESTDIR"
DESTDIR=$(tidy "$DESTDIR")

units=$PREFIX/lib/systemd/system
unit=$units/$INIT.service
evacuate=$PREFIX/share/xen-drbd/$EVACUATE
wanted=/etc/systemd/system/multi-user.target.wants/$INIT.service
auto=/etc/xen/drbd-auto
made=$DESTDIR$PREFIX/bin/.xen-drbd.made
script=$DESTDIR$SCRIPT
old_script=$script.before-xen-drbd
case $verb in
*-block-drbd | *-drbd-helper) executable=${from#"$DESTDIR"} ;;
*) executable=$PREFIX/bin/xen-drbd ;;
esac
spare=${executable%/bin/*}/lib/xen-drbd/xen-drbd
helper=${spare%/*}/drbd-helper
# The name sorts first, so that an option of the operator's own comes later, and counts. A package's file must go when that is removed.
case $helper in
/usr/lib/*) module_options=/usr/lib/modprobe.d/00-xen-drbd.conf ;;
*) module_options=/etc/modprobe.d/00-xen-drbd.conf ;;
esac
new=
trap '[ -z "$new" ] || rm -f -- "$new"' EXIT
trap 'exit 1' HUP INT TERM

case ${verb:-install} in
install) install_all ;;
uninstall) uninstall_all ;;
replace-block-drbd) replace_script ;;
restore-block-drbd) restore_script ;;
add-block-drbd) add_script ;;
remove-block-drbd) remove_script ;;
add-drbd-helper) add_helper ;;
remove-drbd-helper) deactivate_helper ;;
status)
	all=yes
	each tell
	[ "$all" = yes ]
	;;
esac
