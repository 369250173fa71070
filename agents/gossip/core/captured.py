"""Decodes the memberlist messages of a captured packet, with serf's tags and the link reports."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from podwire.agents.gossip.core import messages
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.links.report import NO_PROBLEMS, parse_report
from podwire.agents.gossip.core.narration import subnets_of
from podwire.agents.gossip.core.packets import MAX_UNPACKED, parse_packet, split_label
from podwire.agents.gossip.core.serf import messages as serf
from podwire.agents.gossip.core.streams import PushPull, StreamReader
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.wire.messages import ProtocolMessage

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.gossip.core.streams import MemberRecord


def parse_datagram(payload: bytes) -> Iterator[ProtocolMessage]:
    """Return the messages of a datagram, whichever label it has."""
    _, data = split_label(payload)
    return filter(None, map(_describe, parse_packet(data)))


def parse_segment(payload: bytes) -> Iterator[ProtocolMessage]:
    """Yield the message of a stream that fits in one segment; a "sync" precedes its members."""
    _, data = split_label(payload)
    message = StreamReader(max_unpacked=MAX_UNPACKED).receive_data(data)
    if isinstance(message, PushPull):
        yield _message("sync", join=message.join, members=len(message.members))
        for each in message.members:
            yield _message("member", node=each.name, state=each.state.name.lower(), **_record(each))
    elif message is not None and (described := _describe(message)):
        yield described


def _message(kind: str, **fields: object) -> ProtocolMessage:
    return ProtocolMessage("gossip", kind, fields)


def _describe(message: messages.Message) -> ProtocolMessage | None:
    match message:
        case messages.Ping():
            return _describe_ping(message)
        case messages.IndirectPing(seq=seq, node=node, source_node=sender):
            return _message("ping-req", seq=seq, node=node, sender=sender or None)
        case messages.Ack(seq) | messages.Nack(seq):
            return _message("ack" if isinstance(message, messages.Ack) else "nack", seq=seq)
        case messages.Suspect(incarnation, node, accuser):
            return _message("suspect", node=node, incarnation=incarnation, accuser=accuser)
        case messages.Dead(incarnation, node, accuser):
            return _message("dead", node=node, incarnation=incarnation, accuser=accuser)
        case messages.Alive():
            return _message("alive", node=message.node, **_record(message))
        case messages.User(payload):
            return _describe_user_message(payload)
        case messages.ErrorResponse(reason):
            return _message("error", error=reason)


def _describe_ping(ping: messages.Ping) -> ProtocolMessage:
    flags = {
        "link-test": ping.is_link_test,
        "full-sized": ping.is_full_sized,
    }
    return _message(
        "ping",
        seq=ping.seq,
        node=ping.node,
        sender=ping.source_node or None,
        requester=ping.requester or None,
        via=format_ip(ping.via) if ping.via else None,
        digest=ping.digest or None,
        flags=tuple(name for name, is_set in flags.items() if is_set),
    )


def _record(record: messages.Alive | MemberRecord) -> dict[str, Any]:
    report = parse_report(record.meta) or NO_PROBLEMS
    links = {
        f"links_{problem}": tuple(map(format_ip, sorted(addresses)))
        for problem, addresses in report.groups().items()
    }
    round_trips = sorted((report.round_trips or {}).items())
    links["links_rtt"] = tuple(f"{format_ip(peer)}={ms}ms" for peer, ms in round_trips)
    return {
        "incarnation": record.incarnation,
        "address": format_ip(record.ip),
        "subnets": tuple(map(str, subnets_of(record.meta))),
        **links,
    }


def _describe_user_message(payload: bytes) -> ProtocolMessage | None:
    """Describe a message of serf; those of other programs cannot be told from random bytes."""
    with contextlib.suppress(GossipMessageError):
        match serf.parse_serf(payload):
            case serf.Join(node=node):
                return _message("join", node=node)
            case serf.Leave(node=node):
                return _message("leave", node=node)
            case serf.UserEvent(name=name, payload=data):
                return _message("event", name=name, payload=data.decode(errors="backslashreplace"))
            case serf.Query(name=name, source=sender):
                return _message("query", name=name, sender=sender)
            case serf.QueryResponse(sender=sender):
                return _message("response", sender=sender)
    return None
