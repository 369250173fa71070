"""Records who talks to whom while a fault has matched none of the user's packets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip, is_loopback
from podwire.emulator.net.stack.packet import TCP, UDP
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Callable, Set

    from podwire.agents.node.fault_counts.ownership import Ends, Ownership
    from podwire.emulator.host.control.fault_tallies import SentFlow
    from podwire.emulator.net.faults import LinkFault, Target
    from podwire.emulator.net.stack.packet import Packet

# The flows of one fault on one node.  A warning names only a few, and none if some are missing.
MAX_FLOWS: Final = 256
_PROTOCOLS: Final = {TCP: "TCP", UDP: "UDP"}


def is_activity(packet: Packet) -> bool:
    """Return whether a packet leaves its sender, and is more than TCP's upkeep of a connection."""
    if is_loopback(packet.dst):
        return False
    if packet.proto != TCP:
        return True
    data, at = packet.data, packet.header_len
    return bool(tcp.flags_of(data, at) & tcp.SYN) or len(data) > at + tcp.header_length(data, at)


class FlowLog:
    """The user's flows during one fault; those that differ only in the client's port are one."""

    def __init__(self, fault: LinkFault, ownership: Ownership) -> None:
        self._fault = fault
        self._ownership = ownership
        self._flows: dict[tuple[Ends, bool, bool], SentFlow] = {}
        self.is_complete = True

    def add(
        self,
        ends: Ends,
        *,
        is_reply: bool,
        is_from_host: bool,
        is_probe: bool,
        targets: Callable[[int], Set[Target]],
    ) -> None:
        """Note a packet that was sent here; ``targets`` returns those that an address matches."""
        key = ends._replace(client_port=0), is_reply, is_probe
        if key in self._flows:
            return
        if len(self._flows) >= MAX_FLOWS:
            self.is_complete = False
            return
        client, server = targets(ends.client), targets(ends.server)
        has_ports = ends.proto in _PROTOCOLS
        self._flows[key] = {
            "protocol": _PROTOCOLS.get(ends.proto, "ICMP"),
            "client": format_ip(ends.client),
            "server": format_ip(ends.server),
            "port": ends.server_port if has_ports else 0,
            "dialed": format_ip(ends.dialed),
            "dialed_port": ends.dialed_port if has_ports else 0,
            "is_reply": is_reply,
            "is_from_host": is_from_host,
            "is_probe": is_probe,
            "sender": self._ownership.pods.get(ends.server if is_reply else ends.client, ""),
            "forward": self._applies(client, server),
            "backward": self._applies(server, client),
        }

    def _applies(self, source: Set[Target], destination: Set[Target]) -> bool:
        fault = self._fault
        if fault.far:
            return fault.affects(source, destination)
        # A fault with one side separates its pods from each other too.
        return fault.affects(source, frozenset()) or fault.affects(frozenset(), destination)

    def to_json(self) -> list[SentFlow]:
        """Return the flows in the order of their first packets."""
        return [*self._flows.values()]
