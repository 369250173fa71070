"""The log of one packet on the slow path, from which the flow cache builds an entry."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.fdb import FdbEntry
    from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection, ConntrackTable
    from podwire.emulator.net.stack.packet import Counter


class FlowLog:
    """What the slow path did with one packet, so that the flow cache can repeat it.

    Every counter that counted the packet goes to ``counters``.  A stage whose result could differ
    for the next packet of the flow (a NEW connection, -m statistic, -m recent, a rate limit, a
    queue) sets ``cacheable`` to False.  One whose result could differ for another packet
    between the same client and server, because it reads the client's port or the flags, sets
    ``is_general`` to False.  ``is_steady`` is False if the segment changed a tracked connection.

    ``lengths`` has, for each counter, the bytes it counted; ``connections`` what conntrack must
    refresh (connection, reply, bytes); ``fdb_entries`` the FDB entries learned from the packet;
    ``max_length`` the longest packet, as it came in, that no device has to fragment; ``outputs``
    where the packet went, a FlowOutput for each copy; ``tunnel`` the IP-in-IP device that wrote the
    outer header in the output's ``prefix``; ``vxlan`` the device that chose the outer source port;
    ``tables`` the conntrack tables that tracked the inner packet.
    """

    __slots__ = (
        "cacheable",
        "connections",
        "counters",
        "fdb_entries",
        "input_length",
        "is_general",
        "is_steady",
        "lengths",
        "max_length",
        "outputs",
        "tables",
        "tunnel",
        "vxlan",
    )

    def __init__(self, input_length: int = 0) -> None:
        """``input_length`` is the length of the packet as it came in, in bytes."""
        self.input_length = input_length
        self.cacheable = True
        self.is_general = True
        self.is_steady = True
        self.tables: list[ConntrackTable] = []
        self.vxlan: Vxlan | None = None
        self.counters: list[Counter] = []
        self.lengths: list[int] = []
        self.connections: list[tuple[Connection, bool, int]] = []
        self.fdb_entries: list[FdbEntry] = []
        self.max_length = 0xFFFF
        self.outputs: list[FlowOutput] = []
        self.tunnel: Ipip | None = None

    def record_length(self, length: int) -> None:
        """Note that the counters added since the last call counted ``length`` bytes each."""
        missing = len(self.counters) - len(self.lengths)
        if missing:
            self.lengths += [length] * missing

    def is_inner(self, length: int) -> bool:
        """Report whether a packet of this length is the logged one, not a tunnel's outer one."""
        return length <= self.input_length

    def limit_length(self, mtu: int, length: int) -> None:
        """Note that a device with this MTU took the packet, ``length`` bytes long there."""
        self.max_length = min(self.max_length, mtu - (length - self.input_length))


class FlowOutput(NamedTuple):
    """Where a logged path ended: ``kind`` is ``vxlan``, ``carrier``, ``local`` or ``fault``.

    ``receiver`` is the underlay device, the namespace or the ``FaultStage``, ``data`` the IP packet
    as it was there, ``prefix`` the bytes before it on the wire, ``peer`` the node it goes to,
    ``dev`` the device it came in by (local).
    """

    kind: str
    receiver: Any
    data: bytes
    prefix: bytes = b""
    peer: int = 0
    src_port: int = 0
    dev: str = ""
