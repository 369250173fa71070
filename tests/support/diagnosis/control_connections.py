"""Makes a node's daemons reconnect to the API server and etcd."""

from __future__ import annotations

from typing import Final

_RULE: Final = "INPUT -p tcp -m conntrack --ctstate INVALID -j REJECT --reject-with tcp-reset"
_LOOSE: Final = "sysctl -qw net.netfilter.nf_conntrack_tcp_loose"
# After a smaller MTU, open connections keep their segment size and stall.  The server's end of each
# is reset when it answers a keepalive, within 30 s, and the node's end by the next one.
END_CONTROL_CONNECTIONS: Final = (
    f"{_LOOSE}=0; iptables -I {_RULE}; "
    "for port in 2379 6443; do conntrack -D -p tcp --dport $port || true; done; "
    f"sleep 32; iptables -D {_RULE}; sleep 10; {_LOOSE}=1"
)
