"""Counts a node's traffic by conversation while a map is open: ``NodeReport``."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.config import KUBELET_PORT
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.devices.underlay import VXLAN_PREFIX, Egress
from podwire.emulator.net.stack.netfilter.conntrack.connection import UNTRACKED, Tuple, tuple_of
from podwire.emulator.net.stack.netfilter.conntrack.table import Event
from podwire.emulator.net.stack.netfilter.conntrack.tcp_states import TcpState
from podwire.emulator.net.stack.packet import ICMP, IPIP, TCP, UDP, Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sock.tcp_state import FIN_WAIT_2
from podwire.emulator.net.steps import ROUTINE_DROPS, DropOrigin
from podwire.emulator.net.wire import icmpv4, ipv4, udp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.node_state import Conversation
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection
    from podwire.emulator.net.stack.packet import Drop

# Further conversations of one interval are not reported.
MAX_CONVERSATIONS: Final = 256
# Of a larger conntrack table, the oldest and the newest entries are read.
MAX_CONNECTIONS: Final = 8192
# A server that only receives closes its end within this time after the client.
CLOSE_WITHIN_S: Final = 2.0
_PROTOCOLS: Final = {TCP: "tcp", UDP: "udp", ICMP: "icmp"}

# The protocol, the client, the address that it asked for, the server and its port.
_Key = tuple[int, ...]


@contextlib.contextmanager
def metering(kernel: Kernel, config: NodeConfig) -> Generator[Meter]:
    """Count the node's traffic; the hooks exist only meanwhile."""
    kernel.expose(kernel.root)
    meter = Meter(kernel, config)
    listeners = kernel.root.netfilter.conntrack.listeners
    listeners.append(meter.on_connection)
    kernel.drop_listeners.append(meter.on_drop)
    try:
        yield meter
    finally:
        listeners.remove(meter.on_connection)
        kernel.drop_listeners.remove(meter.on_drop)


class Meter:
    """Adds up the packets of conntrack's entries and the drops, by conversation."""

    def __init__(self, kernel: Kernel, config: NodeConfig) -> None:
        self._kernel, self._root = kernel, kernel.root
        self._machines = config.topology.by_address.keys()
        self._counts: dict[_Key, Counter[str]] = defaultdict(Counter)
        # When each half-closed connection counts as abandoned; None once it has been counted.
        self._deadlines: dict[Connection, float | None] = {}
        # Each connection's packets, bytes and reply packets at the last reading; zeros if newer.
        self._seen = {each.ident: _totals(each) for each in self._connections()}
        self._daemons = {(each.protocol, each.port) for each in config.pod_network.traffic()}
        self._daemons |= {("tcp", KUBELET_PORT), *(("tcp", each.port) for each in config.relays)}

    def _connections(self) -> list[Connection]:
        found = list(self._root.netfilter.conntrack)
        del found[MAX_CONNECTIONS // 2 : -MAX_CONNECTIONS // 2]
        return found

    def on_connection(self, event: Event, connection: Connection) -> None:
        """Count the connections that begin and end between two readings, too."""
        if event is Event.NEW and len(self._seen) < 2 * MAX_CONNECTIONS:
            self._seen[connection.ident] = (0, 0, 0)
        elif event is Event.DESTROY:
            self._read(connection)
            self._seen.pop(connection.ident, None)
            if connection.tcp_state is TcpState.CLOSE and not connection.packets[1]:
                self._add(_key_of(connection), refused=1)

    def _read(self, connection: Connection) -> None:
        packets, octets, replies = totals = _totals(connection)
        before = self._seen.get(connection.ident, totals)
        if packets != before[0]:
            added = {"packets": packets - before[0], "bytes": octets - before[1]}
            self._add(_key_of(connection), **added, replies=replies - before[2])

    def _half_closed(self) -> Iterator[Connection]:
        """Yield the connections whose clients sent data and closed; the servers did neither."""
        for name in self._kernel.netns_names():
            for sock in self._kernel.netns(name).sockets.tcp_connections()[-MAX_CONNECTIONS:]:
                if sock.state is not FIN_WAIT_2 or not sock.orphan:
                    continue
                key = Tuple(TCP, sock.local.ip, sock.remote.ip, sock.local.port, sock.remote.port)
                found, is_reply = _tracked(self._kernel, key)
                if found and found.client and found.server and not is_reply:
                    # A SYN and a FIN take one sequence number each.
                    has_sent = (sock.snd.nxt - found.client.first) & SEQ_MASK != 2
                    if has_sent and (sock.rcv.next - found.server.first) & SEQ_MASK == 1:
                        yield found

    def _count_abandoned(self, now: float) -> None:
        before = self._deadlines
        self._deadlines = {e: before.get(e, now + CLOSE_WITHIN_S) for e in self._half_closed()}
        for connection, deadline in self._deadlines.items():
            if deadline is not None and deadline <= now:
                self._deadlines[connection] = None
                self._add(_key_of(connection), abandoned=1)

    def on_drop(self, drop: Drop, carrier: object) -> None:
        """Count a dropped packet for its conversation, also from inside a tunnel."""
        if drop.reason in ROUTINE_DROPS:
            return
        found, count = dropped_conversation(self._kernel, carrier)
        # Daemons keep trying to reach the nodes with which they have no link.
        is_routine = drop.origin == DropOrigin.NO_LINK and {*found[1:4]} <= self._machines
        if found and not is_routine:
            self._add(found[:5], drops=count)

    def _add(self, key: _Key, **added: int) -> None:
        protocol, port = _PROTOCOLS.get(key[0]), key[4]
        is_tunnel = key[0] == UDP and any(port == each for each, _ in self._root.vteps)
        if protocol is None or is_tunnel:
            return
        # The daemons' own connections between machines are of interest only if they fail.
        if "drops" not in added and key[2] == key[3] and (protocol, port) in self._daemons:
            return
        if key in self._counts or len(self._counts) < MAX_CONVERSATIONS:
            self._counts[key].update(added)

    def take(self) -> list[Conversation]:
        """Return what was counted since the last call."""
        connections = self._connections()
        for each in connections:
            self._read(each)
        self._seen = {each.ident: _totals(each) for each in connections}
        self._count_abandoned(asyncio.get_running_loop().time())
        counts, self._counts = self._counts, defaultdict(Counter)
        return [
            {
                "protocol": _PROTOCOLS[protocol],
                "client": format_ip(client),
                "address": format_ip(address),
                "server": format_ip(server),
                "port": port,
                "packets": counted["packets"],
                "bytes": counted["bytes"],
                "drops": counted["drops"],
                "replies": counted["replies"],
                "refused": counted["refused"],
                "abandoned": counted["abandoned"],
            }
            for (protocol, client, address, server, port), counted in counts.items()
        ]


def _totals(connection: Connection) -> tuple[int, int, int]:
    return sum(connection.packets), sum(connection.octets), connection.packets[1]


def dropped_conversation(kernel: Kernel, carrier: object) -> tuple[tuple[int, ...], int]:
    """Return the conversation of what was dropped, and the number of packets.

    The conversation is a ``_Key``, the port that the client asked for, and whether the packet is a
    reply.  It is empty for anything but an IP packet.
    """
    packet, count = _packet_of(carrier)
    vxlan_ports = {port for port, _ in kernel.root.vteps}
    if isinstance(carrier, Skb) and carrier.ethertype != ETHERTYPE_IPV4:
        packet = None
    if packet is not None and packet.proto == IPIP:
        packet = _parsed(packet.data[packet.header_len :])
    elif packet is not None and packet.proto == UDP and packet.dport in vxlan_ports:
        packet = _parsed(packet.data[packet.header_len + udp.HEADER_LEN + VXLAN_PREFIX :])
    if packet is None or (found := tuple_of(packet)) is None:
        return (), count
    connection, is_reply = packet.ct, packet.ct_reply
    if connection is None or connection is UNTRACKED:
        connection, is_reply = _tracked(kernel, found)
    if connection is not None:
        dialed_port = 0 if connection.proto == ICMP else connection.original.dport
        return (*_key_of(connection), dialed_port, is_reply), count
    if is_reply := _is_reply(found.proto, found.sport, found.dport):
        found = found.inverse()
    port = 0 if found.proto == ICMP else found.dport
    return (found.proto, found.src, found.dst, found.dst, port, port, is_reply), count


def _tracked(kernel: Kernel, key: Tuple) -> tuple[Connection | None, bool]:
    """Return the connection of a packet before or after NAT, and whether it is a reply."""
    table = kernel.root.netfilter.conntrack
    if found := table.lookup(key):
        return found
    found = table.lookup(key.inverse())
    return (found[0], not found[1]) if found else (None, False)


def _key_of(connection: Connection) -> _Key:
    original, reply = connection.original, connection.reply
    port = 0 if connection.proto == ICMP else reply.sport
    return connection.proto, original.src, original.dst, reply.src, port


def _is_reply(protocol: int, sport: int, dport: int) -> bool:
    """Guess the direction of an untracked packet: clients' ephemeral ports are the higher ones."""
    return dport >> 8 in icmpv4.REPLY_QUERY if protocol == ICMP else sport < dport


def _packet_of(carrier: object) -> tuple[Packet | None, int]:
    """Return the IP packet in what was dropped, and the number of packets like it."""
    if isinstance(carrier, Egress):
        _, kind, payload, size = carrier[:4]
        count = -(-len(payload) // size) if size else 1
        return _parsed(payload[VXLAN_PREFIX:] if kind == "vxlan" else payload), count
    if isinstance(carrier, Skb):
        return _parsed(carrier.data), 1
    return (carrier if isinstance(carrier, Packet) else None), 1


def _parsed(data: bytes) -> Packet | None:
    is_whole = ipv4.has_header(data) and len(data) >= ipv4.header_length(data) + udp.HEADER_LEN
    return Packet(data) if is_whole else None
