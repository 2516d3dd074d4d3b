# Story 100 on DRBD 9
# Needs: three Dom0s, DRBD 9
# Disks: 512M
# shellcheck shell=bash disable=SC2154,SC1091
. "$here/stories/100-secret-and-verify.sh"
