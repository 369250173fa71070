"""Reconnects a node's daemons to the API server and etcd when the MTU of a NIC is lowered.

A server keeps the segment size of the handshake, and a NIC drops longer frames without an ICMP
error, so the open watches would stall for good.  A real kubelet's HTTP/2 health check closes such a
connection, and the next handshake announces a smaller size.  Other connections are left to stall.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base import linux
from podwire.emulator.base.owner import SERVER_CLIENT
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


def reconnect_on_lower_mtu(root: NetNs) -> None:
    """Watch the NICs of a root namespace for as long as its kernel runs."""
    mtus = {each: each.mtu for each in root.devices.values() if isinstance(each, Underlay)}

    def check() -> None:
        for nic, former in mtus.items():
            mtus[nic] = nic.mtu
            if nic.mtu < former:
                _reset_oversized(root)

    root.kernel.watchers.append(check)


def _reset_oversized(root: NetNs) -> None:
    """Reset the daemons' connections whose segments no longer fit their route."""
    for each in root.sockets.tcp_connections():
        if each.owner is SERVER_CLIENT:
            longest = family_of(each.remote.ip).header_len + tcp.HEADER_LEN + each.mss
            if longest > root.route_mtu(each.remote.ip, each.local.ip):
                each.abort(linux.ECONNRESET)
