"""Decodes Weave's own messages in a captured packet; the dissector decodes the frames of pods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.weave.core.ipam.allocator import CHANNEL as IPAM
from podwire.agents.weave.core.ipam.messages import UnicastKind, parse_range, parse_state
from podwire.agents.weave.core.mesh import wire
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.names import format_name
from podwire.agents.weave.core.mesh.records import parse_payload
from podwire.agents.weave.core.mesh.sleeve import HEARTBEAT_SIZE
from podwire.agents.weave.core.mesh.topology_channel import NAME as TOPOLOGY
from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.wire import ethernet, sleeve
from podwire.emulator.net.wire.messages import ProtocolMessage

if TYPE_CHECKING:
    from collections.abc import Iterator

_ACKNOWLEDGED: Final[dict[int, str]] = {
    Tag.SLEEVE_ESTABLISHED: "heartbeat",
    Tag.SLEEVE_FRAGMENTS_ARRIVE: "fragments",
    Tag.SLEEVE_SIZE_ARRIVES: "mtu-probe",
}
_RANGE_MESSAGES: Final[dict[int, str]] = {
    UnicastKind.SPACE_REQUEST: "space-request",
    UnicastKind.SPACE_REQUEST_DENIED: "space-denied",
}


def parse_datagram(payload: bytes) -> Iterator[ProtocolMessage]:
    """Yield the heartbeats and MTU probes of a sleeve datagram: frames with a header of zeros."""
    for source, destination, frame in sleeve.parse_frames(payload[sleeve.NAME_SIZE :]):
        if any(frame[: ethernet.HEADER_LEN]):
            continue
        ends = {"sender": format_mac(source), "destination": format_mac(destination)}
        if len(frame) == HEARTBEAT_SIZE:
            yield _message("heartbeat", **ends)
        else:
            yield _message("mtu-probe", **ends, mtu=len(frame) - ethernet.HEADER_LEN)


def parse_segment(payload: bytes) -> Iterator[ProtocolMessage]:
    """Yield the complete messages of a segment that starts with one."""
    position = 0
    if payload.startswith(wire.PROTOCOL) and len(payload) > wire.HEADER_SIZE:
        position = wire.HEADER_SIZE + 1
        _, version, is_encrypted = payload[len(wire.PROTOCOL) : position]
        yield _message("handshake", version=version, encrypted=bool(is_encrypted))
        if is_encrypted:
            return
    while True:
        start = position + wire.LENGTH_SIZE
        position = start + int.from_bytes(payload[position:start], "big")
        if not start < position <= len(payload):
            return
        yield _describe(payload[start:position])


def _message(kind: str, **fields: object) -> ProtocolMessage:
    return ProtocolMessage("mesh", kind, fields)


def _describe(frame: bytes) -> ProtocolMessage:
    """Describe a frame.  The tag alone is not enough, since an encrypted one can have any tag."""
    tag, body = frame[0], frame[1:]
    if tag == Tag.HEARTBEAT and not body:
        return _message("heartbeat", sender=None, destination=None)
    if tag in (Tag.GOSSIP, Tag.UNICAST, Tag.BROADCAST):
        return _describe_gossip(Gossip.parse(tag, body))
    if tag == Tag.OVERLAY and len(body) >= 2:
        tag, body = body[1], body[2:]
    if tag in _ACKNOWLEDGED and len(body) <= 2:
        return _message("ack", of=_ACKNOWLEDGED[tag], mtu=int.from_bytes(body, "big") or None)
    # A connection's first frame has no tag.
    peer = Introduction.parse(frame).peer
    return _message("features", sender=format_name(peer.name), node=peer.nickname)


def _describe_gossip(gossip: Gossip) -> ProtocolMessage:
    destination = None if gossip.destination is None else format_name(gossip.destination)
    ends = {"sender": format_name(gossip.sender), "destination": destination}
    payload = gossip.payload
    if gossip.channel == TOPOLOGY:
        return _message("topology", **ends, **_topology(payload))
    if gossip.channel != IPAM or not payload:
        return _message("gossip", **ends, channel=gossip.channel, length=len(payload))
    if destination:
        kind, payload = payload[0], payload[1:]
        if kind in _RANGE_MESSAGES:
            start, end = map(format_ip, parse_range(payload))
            return _message(_RANGE_MESSAGES[kind], **ends, start=start, end=end)
    return _message("IPAM", **ends, **_allocation(payload))


def _topology(payload: bytes) -> dict[str, Any]:
    peers = [peer for peer, _ in parse_payload(payload, lambda peer: True).records]
    return {
        "nodes": tuple(peer.nickname for peer in peers),
        "connections": tuple(
            (peer.nickname, each.address) for peer in peers for each in peer.connections
        ),
    }


def _allocation(payload: bytes) -> dict[str, Any]:
    """Return the first address and the owner of each range, or the votes on the first ring."""
    state = parse_state(payload)
    nicknames = state.nicknames or {}
    ring = tuple(
        (format_ip(entry.token), nicknames.get(entry.peer) or format_name(entry.peer))
        for entry in (state.ring.entries if state.ring else ())
    )
    return {"ring": ring, "votes": len(state.votes) if state.votes else None}
