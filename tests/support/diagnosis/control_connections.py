"""Makes a node's daemons reconnect to the API server and etcd."""

from __future__ import annotations

from typing import Final

_RULE: Final = "OUTPUT -p tcp ! --syn -m conntrack --ctstate NEW -j REJECT --reject-with tcp-reset"
# After a smaller MTU, open connections keep their segment size and stall.  Each is reset when it
# next sends, which its keepalive does within 30 s.
END_CONTROL_CONNECTIONS: Final = (
    f"iptables -I {_RULE}; "
    "for port in 2379 6443; do conntrack -D -p tcp --dport $port || true; done; "
    f"sleep 35; iptables -D {_RULE}"
)
