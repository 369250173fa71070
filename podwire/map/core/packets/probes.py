"""Recognizes the packets with which daemons keep checking each other, while nothing changes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import BGP_PORT
from podwire.agents.bird.core.monitoring.bfd import MULTIHOP_PORT, SINGLE_HOP_PORT
from podwire.emulator.net.wire import sleeve
from podwire.emulator.net.wire.dissection.dissector import ports_of
from podwire.emulator.net.wire.messages import field_text

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.wire.dissection.layer import Layer
    from podwire.emulator.net.wire.messages import ProtocolMessage

# In lower case.  They mean the same in every protocol, including a user's own.
_PROBE_KINDS: Final = ("keepalive", "heartbeat", "mtu-probe", "ping", "ping-req", "ack", "nack")
# On these connections, most empty segments are keepalives or acknowledge one: those of BGP, Weave,
# the API server and etcd.
_SESSION_PORTS: Final = frozenset((BGP_PORT, sleeve.PORT, 6443, 2379))
# RFC 5880, section 4.1.
_BFD_STATES: Final = ("AdminDown", "Down", "Init", "Up")
_BFD_MIN_BYTES: Final = 24


def bfd_state(layer: Layer) -> str:
    """Return the sender's state if a layer is a datagram of BFD, and otherwise ""."""
    if layer.protocol != "UDP" or layer.message is not None:
        return ""
    data = layer.payload.data
    is_bfd = layer.fields["dst_port"] in (SINGLE_HOP_PORT, MULTIHOP_PORT)
    return _BFD_STATES[data[1] >> 6] if is_bfd and len(data) >= _BFD_MIN_BYTES else ""


def flags_of(message: ProtocolMessage) -> tuple[str, ...]:
    """Return the words that distinguish messages of one kind, such as a ping's "link-test"."""
    return tuple(field_text(message.fields.get("flags")).split())


def is_routine(layers: Sequence[Layer]) -> bool:
    """Return whether a packet has only probes or their replies, and no news."""
    last = layers[-1]
    if last.message is not None:
        return all(_is_probe(layer.message) for layer in layers if layer.message is not None)
    if last.protocol == "TCP":
        is_empty = last.fields["flags"] == "." and not last.payload.data
        return is_empty and not _SESSION_PORTS.isdisjoint(ports_of(last))
    return bfd_state(last) == "Up"


def _is_probe(message: ProtocolMessage) -> bool:
    return field_text(message.kind).lower() in _PROBE_KINDS
