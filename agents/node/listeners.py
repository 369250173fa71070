"""Lists the sockets on which the servers of a network namespace listen."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import V6, format_ip
from podwire.emulator.net.stack.sock.tcp_state import State

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Listener
    from podwire.emulator.host.linux.host_namespaces import HostNamespace
    from podwire.emulator.net.stack.netns import NetNs


def emulated_listeners(ns: NetNs) -> list[Listener]:
    """Return the listeners of the programs that use the emulated network stack."""
    found: list[Listener] = []
    for each in ns.sockets.sockets():
        local = each.tcp.local
        if each.tcp.state is (State.LISTEN if each.proto == "tcp" else State.CLOSED):
            found.append(
                {
                    "protocol": each.proto,
                    "address": format_ip(local.ip),
                    "port": local.port,
                    "v6only": local.ip == V6 and each.v6only,
                }
            )
    return found


def real_listeners(host: HostNamespace | None) -> list[Listener]:
    """Return the listeners of the real programs in a host network namespace, if there is one."""
    if host is None:
        return []
    from podwire.emulator.host.linux.real_connections import listening

    return [
        {"protocol": protocol, "address": format_ip(ip), "port": port, "v6only": False}
        for protocol in ("tcp", "udp")
        for ip, port in listening(host.network, protocol)
    ]
