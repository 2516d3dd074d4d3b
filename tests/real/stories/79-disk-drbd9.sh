# The same as story 73, on DRBD 9
# Needs: three Dom0s, DRBD 9
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC2034,SC1091
# DRBD 9's defaults come close to all that the emulated processor can do.
least_ratio=1
. "$here/stories/73-disk.sh"
