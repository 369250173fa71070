"""Tracing: recognizes a probe's packets and records every stage they pass."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from podwire.emulator.net.addr import format_mac
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import ICMP, IPIP, TCP, UDP, Packet
from podwire.emulator.net.stack.trace_headers import header_of, is_error, layers
from podwire.emulator.net.step_groups import ungrouped
from podwire.emulator.net.steps import DropOrigin
from podwire.emulator.net.wire import ethernet, icmpv4, ip, ipv4, sleeve, tcp, udp, vxlan
from podwire.emulator.net.wire.dissection.lines import describe_packet

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.net.stack.ip.family import Family
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.step_groups import StepFields, StepGroup
    from podwire.emulator.net.steps import ChosenRoute, Facts, Header, Hop, MatchedRule

# Steps of one trace: a probe and its replies through ten nodes are some hundreds.
MAX_STEPS: Final = 4096
# Of a trace that matches every segment of a response, whose first ones show a loss.
MAX_STREAM_STEPS: Final = 512
# How many levels of tunnels and quoted packets are searched.
MAX_DEPTH: Final = 3
# Shortest UDP payload token: a shorter one matches other packets.
MIN_TOKEN: Final = 8
# The bytes that a server may have sent since its full-size segment was planned.
MAX_ADVANCE: Final = 16384
# Recent packets whose descriptions are kept; forwarding a packet does not change its description.
MAX_DESCRIPTIONS: Final = 128
# The direction of the packets whose flags show it.
_DIRECTIONS: Final = {
    "S": "request",
    "S.": "reply",
    "echo request": "request",
    "echo reply": "reply",
}

# A path MTU and its expiry time, by the name of a namespace and the destination.
ProbeMtus = dict[str, dict[int, tuple[int, float]]]


class TraceStep(NamedTuple):
    """One thing that happened to a traced packet; ``at`` is the kernel's clock in seconds."""

    at: float
    node: str
    netns: str
    stage: str  # device | hook | nat | route | neigh | fdb | encap | decap | deliver | drop
    detail: str
    packet: str  # the packet as tcpdump would print it at this point
    ttl: int  # of the outermost IP header at this point
    # The structured fields; the control protocol's ``Step`` describes them.
    event: str
    direction: str
    header: Header
    outer: Header | None
    quoted: Header | None
    device: str
    reason: str
    next_hop: str
    mac: str
    mtu: int
    rule: MatchedRule | None
    route: ChosenRoute | None
    in_device: str
    next_hops: list[Hop]
    origin: str
    note: str
    link_mtu: int
    floods: bool
    is_copy: bool


class Trace(Protocol):
    """Collects the steps of a probe; a packet that is not traced carries None."""

    # What ICMP errors have taught this probe, by namespace; see ``IcmpLayer.path_mtu``.
    path_mtus: ProbeMtus

    def step(
        self, netns: str, stage: str, detail: str, packet: Packet, facts: Facts | None = None
    ) -> None: ...


class CopyTrace:
    """The trace of a flooded copy of a frame that goes to a port without its addressee."""

    def __init__(self, original: Trace) -> None:
        self._original = original
        self.path_mtus = original.path_mtus

    def step(
        self, netns: str, stage: str, detail: str, packet: Packet, facts: Facts | None = None
    ) -> None:
        """Record a step in the original's trace, marked as that of a copy."""
        self._original.step(netns, stage, detail, packet, {**(facts or {}), "is_copy": True})


class _Payload(NamedTuple):
    """What follows an IP header; ``proto`` is ICMP for ICMPv6 too."""

    proto: int
    body: bytes
    family: Family


def _payloads(data: bytes, depth: int = 0) -> Iterator[_Payload]:
    """Yield the payload of a packet, and those of the packets that it tunnels or quotes."""
    if depth > MAX_DEPTH or not ip.has_header(data):
        return
    packet = Packet(data)
    family, body = family_of(packet.dst), data[packet.header_len :]
    proto = ICMP if packet.proto == family.icmp_proto else packet.proto
    if not packet.frag & ipv4.OFFSET_MASK:
        yield _Payload(proto, body, family)
    if proto == ICMP and is_error(packet):
        inner = [body[icmpv4.HEADER_LEN :]]
    elif proto == IPIP:
        inner = [body]
    elif proto == UDP and vxlan.has_header(body[udp.HEADER_LEN :]):
        inner = [_packet_in(body[udp.HEADER_LEN + vxlan.HEADER_LEN :])]
    else:
        inner = [_packet_in(each.frame) for each in _mesh_frames(packet)]
    for each in inner:
        yield from _payloads(each, depth + 1)


def _mesh_frames(packet: Packet) -> Iterator[sleeve.MeshFrame]:
    """Yield the frames that a packet carries between Weave peers."""
    if packet.proto == UDP and packet.dport == sleeve.PORT:
        start = packet.header_len + udp.HEADER_LEN + sleeve.NAME_SIZE
        yield from sleeve.parse_frames(packet.data[start:])


def _packet_in(frame: bytes) -> bytes:
    """Return the IP packet of an Ethernet frame; empty if it has none."""
    is_ip = ethernet.ethertype(frame) in ethernet.IP_ETHERTYPES
    return frame[ethernet.HEADER_LEN :] if is_ip else b""


class TraceFilter(NamedTuple):
    """Recognizes a probe by what no NAT changes; make it with tcp(), icmp() or udp()."""

    proto: int
    number: int = 0
    ident: int = 0
    token: bytes = b""

    @classmethod
    def tcp(cls, seq: int, offset: int = 0) -> TraceFilter:
        """The SYN with this sequence number, and what acknowledges it: SYN,ACK or RST.

        With an ``offset``, the segment that begins so far before ``seq``, and the peer's ACKs.
        """
        return cls(TCP, number=seq & 0xFFFFFFFF, ident=offset)

    @classmethod
    def icmp(cls, ident: int, seq: int, token: bytes = b"") -> TraceFilter:
        """An echo request and its reply; NAT may change the identifier, but no ``token`` in it."""
        return cls(ICMP, number=seq, ident=ident, token=token)

    @classmethod
    def udp(cls, token: bytes) -> TraceFilter:
        """Datagrams that hold ``token`` (8 bytes or more)."""
        assert len(token) >= MIN_TOKEN, f"a token of {len(token)} bytes matches other packets"
        return cls(UDP, token=token)

    def matches(self, data: bytes, depth: int = 0) -> bool:
        """Return True for the probe, its replies and ICMP errors that quote it, also in tunnels."""
        return any(map(self.is_probe, _payloads(data, depth)))

    def mesh_frame(self, packet: Packet) -> sleeve.MeshFrame | None:
        """Return the frame with the probe, if ``packet`` carries it between Weave peers."""
        for each in _mesh_frames(packet):
            if self.matches(_packet_in(each.frame), depth=1):
                return each
        return None

    def is_probe(self, payload: _Payload) -> bool:
        """Return whether a payload is that of the probe or of a reply."""
        proto, body, family = payload
        # An ICMP error may quote only eight bytes, which for TCP end with the sequence number.
        if proto != self.proto or len(body) < 8:
            return False
        if self.proto == TCP:
            if tcp.seq_of(body, 0) == (self.number - self.ident) & 0xFFFFFFFF:
                return True
            if not tcp.flags_of(body, 0) & tcp.ACK:
                return False
            advance = (tcp.ack_of(body, 0) - self.number - 1) & 0xFFFFFFFF
            return advance <= (MAX_ADVANCE if self.ident else 0)
        if self.proto == ICMP:
            kind, _ = icmpv4.type_and_code(body, 0)
            has_token = self.token != b"" and self.token in body[icmpv4.HEADER_LEN :]
            return (
                kind in (family.echo_request, family.echo_reply)
                and icmpv4.seq_of(body, 0) == self.number
                and (icmpv4.ident_of(body, 0) == self.ident or has_token)
            )
        return self.token in body[udp.HEADER_LEN :]


def matches_any(filters: Iterable[TraceFilter], data: bytes) -> bool:
    """Return whether one of the filters matches a packet, which is parsed only once."""
    payloads = list(_payloads(data))
    return any(each.is_probe(payload) for each in filters for payload in payloads)


_describe: Final = lru_cache(MAX_DESCRIPTIONS)(describe_packet)


class TraceBuffer:
    """The steps of one trace on this node, oldest first; also the ``Trace`` packets carry."""

    def __init__(self, kernel: Kernel, wanted: TraceFilter) -> None:
        self._kernel = kernel
        self._wanted = wanted
        self._groups: list[StepGroup] = []
        self._count = 0
        self.lost = 0
        self.path_mtus: ProbeMtus = {}
        self._limit = MAX_STREAM_STEPS if wanted.proto == TCP and wanted.ident else MAX_STEPS
        # The trace that was armed before this one; the kernel's ``tracer`` is the newest.
        self._older = kernel.tracer
        # The sources of the requests seen so far; a packet to one of them is a reply.
        self._sources: set[tuple[str, int]] = set()
        # The packet of the last group.
        self._data = b""

    @property
    def steps(self) -> list[TraceStep]:
        """The steps that have not been taken."""
        return [TraceStep(**fields) for fields in ungrouped(self._groups)]

    def match(self, data: bytes) -> TraceBuffer | None:
        """The trace for a packet that enters this node; None if it does not match."""
        trace: TraceBuffer | None = self
        # Dozens of traces can be armed, so the packet is parsed once for all of them.
        payloads = list(_payloads(data))
        while trace is not None and not any(map(trace._wanted.is_probe, payloads)):
            trace = trace._older
        return trace

    def step(
        self, netns: str, stage: str, detail: str, packet: Packet, facts: Facts | None = None
    ) -> None:
        """Record a step; beyond the limit they are only counted."""
        if self._count >= self._limit:
            self.lost += 1
            return
        self._count += 1
        groups = self._groups
        own: StepFields = {
            "at": self._kernel.clock(),
            "netns": netns,
            "stage": stage,
            "detail": detail,
            "event": stage,
            "in_device": packet.in_dev,
        }
        if facts:
            own.update(facts)
        if not own.get("device"):
            own["device"] = packet.in_dev
        if "origin" in own and own["origin"] == DropOrigin.RULE and groups:
            _, earlier = groups[-1]
            own["rule"] = earlier[-1].get("rule")
        if not groups or packet.data != self._data:
            self._data = packet.data
            groups.append((self._shared_fields(packet), []))
        _, members = groups[-1]
        members.append(own)

    def _shared_fields(self, packet: Packet) -> StepFields:
        """Return the fields that are equal for all steps of an unchanged packet."""
        text = _describe(ip.without_ttl(packet.data))
        carried = self._wanted.mesh_frame(packet)
        if carried is not None:
            ends = f"{format_mac(carried.source)} > {format_mac(carried.destination)}"
            text += f", weave {ends}: {describe_packet(carried.frame[ethernet.HEADER_LEN :])}"
        inner, outer = layers(packet, b"" if carried is None else carried.frame)
        original = inner.quoted() if is_error(inner) else None
        quoted = None if original is None else header_of(layers(original, b"")[0])
        header = header_of(inner)
        return {
            "node": self._kernel.hostname,
            "packet": text,
            "ttl": packet.ttl,
            "direction": self._direction(header) if quoted is None else "error",
            "header": header,
            "outer": outer,
            "quoted": quoted,
        }

    def _direction(self, header: Header) -> str:
        direction = _DIRECTIONS.get(header["flags"])
        if direction is None:
            is_reply = "R" in header["flags"] or (header["dst"], header["dport"]) in self._sources
            direction = "reply" if is_reply else "request"
        if direction == "request":
            self._sources.add((header["src"], header["sport"]))
        return direction

    def take(self) -> list[TraceStep]:
        """Return and forget the steps."""
        return [TraceStep(**fields) for fields in ungrouped(self.take_groups())]

    def take_groups(self) -> list[StepGroup]:
        """Return and forget the steps, in their compact form."""
        groups, self._groups, self._count = self._groups, [], 0
        return groups

    def disarm(self) -> None:
        """Stop tracing; packets that already have the trace still record their steps."""
        newer = self._kernel.tracer
        if newer is self:
            self._kernel.tracer = self._older
            self._kernel.tracing_changed()
            return
        while newer is not None and newer._older is not self:
            newer = newer._older
        if newer is not None:
            newer._older = self._older
