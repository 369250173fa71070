"""Creates an established TCP connection without sending anything, like Linux's TCP_REPAIR.

The handshake takes place with an imagined peer, and its numbers follow from the addresses.  Two
kernels that restore the two ends of a connection therefore agree.  Routes, rules and devices do not
see the handshake; only conntrack does, so that the next segment is ESTABLISHED.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple
from podwire.emulator.net.stack.packet import TCP, Packet
from podwire.emulator.net.stack.sock.settings import SocketSettings
from podwire.emulator.net.stack.sock.syn_cookies import keyed_hash
from podwire.emulator.net.stack.sock.tcp import TcpConnection
from podwire.emulator.net.wire import tcp
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, emit_packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.tcp import Endpoint
    from podwire.emulator.net.wire.tcp_segment import Segment


def restore_connection(
    ns: NetNs, local: Endpoint, remote: Endpoint, *, is_client: bool, mtu: int
) -> TcpConnection:
    """Return one end of a connection over a link with this ``mtu``."""
    mss = mtu - family_of(remote.ip).header_len - tcp.HEADER_LEN
    own = TcpConnection(
        local, remote, iss=_iss(local, remote), mss=mss, settings=ns.sockets.settings
    )
    peer = TcpConnection(remote, local, iss=_iss(remote, local), mss=mss, settings=SocketSettings())
    client, server = (own, peer) if is_client else (peer, own)
    now = ns.kernel.clock()
    client.connect()
    (syn,) = client.segments_to_send(now=now)
    server.accept(syn)
    (reply,) = server.segments_to_send(now=now)
    client.receive_segment(reply, now=now)
    (ack,) = client.segments_to_send(now=now)
    server.receive_segment(ack, now=now)
    ns.sockets.adopt(own)
    # Over the loopback device, both ends share one entry.
    key = Tuple(TCP, local.ip, remote.ip, local.port, remote.port)
    netfilter = ns.netfilter.of(own.version)
    if netfilter.tracking and netfilter.conntrack.peek(key) is None:
        for sender, segment in ((client, syn), (server, reply), (client, ack)):
            _track(ns, sender, segment, is_local=sender is own)
    return own


def _iss(local: Endpoint, remote: Endpoint) -> int:
    return keyed_hash(0, (*local, *remote)) & SEQ_MASK


def _track(ns: NetNs, sender: TcpConnection, segment: Segment, *, is_local: bool) -> None:
    (src, sport), (dst, dport) = sender.local, sender.remote
    packet = Packet(emit_packet(src, dst, sport, dport, 0, segment))
    conntrack = ns.netfilter.conntrack
    if conntrack.track(packet, local=is_local) is None:
        conntrack.confirm(packet)
