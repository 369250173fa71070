"""Follows UDP datagrams from one pod's socket to another's (pure).

NAT changes addresses and ports, so a datagram is recognized by the start of its payload and by
IPv4's identification.  IPv6 has no such field: there, the latest of equal datagrams is assumed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ip, ipv4, udp
from podwire.testing.messages.history import Message
from podwire.testing.messages.lookups import Lookups
from podwire.testing.messages.preview import MAX_HEAD, preview
from podwire.testing.messages.streams import remember

if TYPE_CHECKING:
    from podwire.testing.messages.history import History, Loss
    from podwire.testing.messages.pods import Pod

# Older datagrams are no longer recognized.
MAX_IN_FLIGHT: Final = 16_384
# A first fragment has at least so many bytes of the payload.
KEY_BYTES: Final = 256
DNS_PORT: Final = 53


class Datagrams:
    """The datagrams of all observed pods; those of DNS only explain ``lookups``."""

    def __init__(self, history: History) -> None:
        self._history = history
        self.lookups = Lookups(history)
        self._in_flight: dict[tuple[int, bytes], Message] = {}

    def sent(self, pod: Pod, data: bytes) -> None:
        """Record the IP packet that a pod sends."""
        packet = Packet(data)
        payload = _payload(packet)
        if packet.dport == DNS_PORT:
            self.lookups.sent(pod, payload)
        if DNS_PORT in (packet.sport, packet.dport):
            return
        text = f"UDP {preview(payload[:MAX_HEAD], len(payload))}"
        message = Message(pod.name, "", text, self._history.now(), address=format_ip(packet.dst))
        self._history.add(message)
        remember(self._in_flight, _key(packet), message, MAX_IN_FLIGHT)

    def received(self, pod: Pod, data: bytes) -> None:
        """Record the IP packet that a pod's socket has queued."""
        if (message := self._in_flight.pop(_key(Packet(data)), None)) is not None:
            pod.deliver(message)

    def dropped(self, packet: Packet, loss: Loss) -> None:
        """Record the drop of a datagram, or of its first fragment."""
        if DNS_PORT in (packet.sport, packet.dport):
            self.lookups.dropped(_payload(packet), loss)
        elif (message := self._in_flight.get(_key(packet))) is not None:
            message.add_loss(loss)


def _payload(packet: Packet) -> bytes:
    return packet.data[packet.header_len + udp.HEADER_LEN :]


def _key(packet: Packet) -> tuple[int, bytes]:
    identification = 0 if ip.is_ipv6(packet.data) else ipv4.ident_of(packet.data)
    return identification, _payload(packet)[:KEY_BYTES]
