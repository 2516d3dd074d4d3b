# The article's set-up: root's ssh, one RSA key at home only, its line in authorized_keys; there and back
# Autoballoons: dom0-b
# shellcheck shell=bash disable=SC2154
root_ssh
together 'a b' 0 'rm /root/.ssh/xen-migrate-* && sed -i /migrate2/d /root/.ssh/authorized_keys'
[ "${rcs[a]}${rcs[b]}" = 00 ] || fail "the usual keys: ${outs[a]} ${outs[b]}"
quietly a 'ssh-keygen -q -t rsa -b 2048 -N "" -f "/root/.ssh/xen-migrate-$(hostname)" && cat /root/.ssh/xen-migrate-dom0-a.pub'
[ "$rc" = 0 ] || fail "the RSA key: $out"
dom0 b 'cat >>/root/.ssh/authorized_keys' <<-END
	from="192.0.2.1",no-port-forwarding,no-X11-forwarding,no-agent-forwarding,no-pty,command="/usr/local/bin/xen-migrate migrate2" $out
END
config 'drbd:r0,xvda,w'
auto_starts
on a '/etc/init.d/xen-drbd-auto status'
gives 0 "daemon gone"
on a 'xen-migrate ping dom0-b'
gives 0 "PING from dom0-a" "PONG from dom0-b" "Success."
moves_to b 'xen-migrate migrate web'
on a 'xen-migrate status ALL'
gives 0 "web away dom0-b"
moves_to a 'xen-migrate reverse web'
on a 'xen-migrate status ALL'
gives 0 "web running dom0-a"
on a 'xen-migrate recover'
gives 0 "Nothing to recover."
