"""Recognizes the TCP segments of a capture that repeat bytes which it has already seen."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.wire.dissection.dissector import ports_of
from podwire.emulator.net.wire.dissection.layer import IP_VERSIONS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.wire.dissection.layer import Layer

# Each direction of a connection is a flow.  The one that was silent for longest is forgotten.
MAX_FLOWS: Final = 256
# The newest segments of each flow.
MAX_SEGMENTS: Final = 64
_SEQUENCE_SPACE: Final = 2**32


class _Segment(NamedTuple):
    seq: int
    # In sequence numbers, of which SYN and FIN have one each.
    length: int
    # What its sender changes with each transmission, and forwarding preserves.
    transmission: tuple[object, ...]
    # What forwarding and encapsulation change.
    path: tuple[object, ...]

    def repeats(self, earlier: _Segment) -> bool:
        """Return whether both have a byte in common, and are not copies of one transmission."""
        if (self.seq, self.transmission) == (earlier.seq, earlier.transmission):
            return self.path == earlier.path
        starts_in_earlier = (self.seq - earlier.seq) % _SEQUENCE_SPACE < earlier.length
        return starts_in_earlier or (earlier.seq - self.seq) % _SEQUENCE_SPACE < self.length


class Retransmissions:
    """The recent segments of one capture."""

    def __init__(self) -> None:
        self._flows: dict[tuple[object, ...], deque[_Segment]] = {}

    def observe(self, layers: Sequence[Layer], *, outbound: bool) -> bool:
        """Record a packet's innermost segment, and return whether it is a retransmission."""
        headers = [layer for layer in layers if layer.message is None]
        packets = [layer for layer in headers if layer.protocol in IP_VERSIONS]
        tcp = packets[-1].child("TCP") if packets else None
        if tcp is None or "R" in tcp.fields["flags"]:
            return False
        length = len(tcp.payload.data) + sum(flag in tcp.fields["flags"] for flag in "SF")
        if not length:
            return False
        ip = packets[-1].fields
        hops = [layer.summary for layer in headers if layer.protocol in ("Ethernet", *IP_VERSIONS)]
        segment = _Segment(
            seq=tcp.fields["seq"],
            length=length,
            transmission=(ip.get("id"), *_timestamps(tcp)),
            path=(outbound, ip["ttl"], *hops),
        )
        recent = self._recent_segments((ip["src"], ip["dst"], *ports_of(tcp)))
        is_repeated = any(map(segment.repeats, recent))
        recent.append(segment)
        return is_repeated

    def _recent_segments(self, flow: tuple[object, ...]) -> deque[_Segment]:
        self._flows[flow] = recent = self._flows.pop(flow, deque(maxlen=MAX_SEGMENTS))
        if len(self._flows) > MAX_FLOWS:
            del self._flows[next(iter(self._flows))]
        return recent


def _timestamps(tcp: Layer) -> list[str]:
    """Return the option that changes with each transmission; a router may rewrite the others."""
    return [option for option in tcp.fields["options"] if option.startswith("TS ")]
