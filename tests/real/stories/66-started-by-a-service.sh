# An HVM domU outlives the services that have run its start and its failover, with its qemu and its xl
# shellcheck shell=bash disable=SC2154
in_a_service() { # a|b command
	on "$1" "systemd-run --wait --pipe --collect --quiet $2"
}
outlives_it_on() { # a|b
	counts_on "$1"
	on "$1" 'cat /proc/"$(xenstore-read "/local/domain/$(xl domid web)/image/device-model-pid")"/cgroup'
	gives 0 xen-drbd-domu-
	on "$1" 'for pid in $(pgrep -x xl); do cat "/proc/$pid/cgroup"; done'
	gives 0 xen-drbd-domu-
}
hvm_config 96
has_iso a b
auto_starts
# This guest does not react to a request to shut down.
on a 'xl destroy web'
gives 0
in_a_service a 'xen-migrate start web'
gives 0 "web is now running on dom0-a"
lives_again a
outlives_it_on a
loses_power a
is_alone b
in_a_service b "xen-migrate failover web --reason 'power supply burnt' --yes"
gives 0 "web is now running on dom0-b"
lives_again b
outlives_it_on b
comes_up a
expect_runs_on b
