# A domU on an image on OCFS2 goes there and back
# shellcheck shell=bash disable=SC2154
shares_r0 ocfs2
new_domu a shared
init_lists_them
moves_on_shared_to b 'xen-migrate migrate web'
moves_on_shared_to a 'xen-migrate reverse web'
