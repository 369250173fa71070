"""Decides whether control traffic that always uses the host's sockets would pass a node's kernel.

That is BFD, and the API server's requests to the kubelet.  Only what drops every packet counts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.node.control.firewall.dry_run import INCOMING, OUTGOING, DryRun, Flow
from podwire.emulator.net.stack.packet import TCP

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

_EPHEMERAL: Final = 49152
# The size of a frame without a payload, roughly.
_SMALL_FRAME_BYTES: Final = 64


def passes(root: NetNs, proto: int, src: int, dst: int, port: int, *, is_incoming: bool) -> bool:
    """Return whether a datagram passes, or with TCP the handshake of an incoming connection."""
    own, peer = (dst, src) if is_incoming else (src, dst)
    route = root.route_output(peer)
    device = None if route is None else root.devices.get(route.dev)
    if device is None or not device.up or not root.is_local(own):
        return False
    if is_incoming:
        flows = [Flow(INCOMING, proto, src, dst, _EPHEMERAL, port, device.name)]
    else:
        flows = [Flow(OUTGOING, proto, src, dst, _EPHEMERAL, port, "", device.name)]
    if proto == TCP:
        flows.append(Flow(OUTGOING, TCP, dst, src, port, _EPHEMERAL, "", device.name, True))
    qdisc = None if device.queue is None else device.queue.qdisc
    if flows[-1].out_dev and qdisc is not None and qdisc.link.blocks(_SMALL_FRAME_BYTES):
        return False
    rules = DryRun(root.netfilter)
    return all(rules.verdict(each) is None for each in flows)
