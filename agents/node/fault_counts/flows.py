"""Records who talks to whom while a fault may still be without effect."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.host.control.fault_tallies import DNS_PORT
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.packet import TCP, UDP
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Callable, Set

    from podwire.agents.node.fault_counts.ownership import Ends, Ownership
    from podwire.emulator.host.control.fault_tallies import SentFlow
    from podwire.emulator.net.faults import LinkFault, Target
    from podwire.emulator.net.stack.packet import Packet

# The flows of one fault on one node.  An error names only a few, and none if some are missing.
MAX_FLOWS: Final = 256
_PROTOCOLS: Final = {TCP: "TCP", UDP: "UDP"}
# The headers of UDP and DNS, which precede the name in a query.
_NAME_OFFSET: Final = 8 + 12


def _may_open_connection(packet: Packet) -> bool:
    if packet.proto != TCP or len(packet.data) < packet.header_len + tcp.HEADER_LEN:
        return True
    return bool(tcp.window_fields(packet.data, packet.header_len)[2] & tcp.SYN)


def _queried_name(packet: Packet) -> str:
    """Return the name in a DNS query over UDP, or "" for any other packet."""
    if packet.proto != UDP or packet.dport != DNS_PORT:
        return ""
    labels, rest = [], packet.data[packet.header_len + _NAME_OFFSET :]
    while rest and (length := rest[0]):
        labels.append(rest[1 : 1 + length].decode("ascii", "replace").lower())
        rest = rest[1 + length :]
    return ".".join(labels)


class FlowLog:
    """The user's flows during one fault; those that differ only in the client's port are one."""

    def __init__(
        self, fault: LinkFault, ownership: Ownership, targets: Callable[[int], Set[Target]]
    ) -> None:
        """``targets`` returns the targets of faults that an address matches."""
        self._targets = targets
        self._fault = fault
        self._ownership = ownership
        self._flows: dict[tuple[Ends, bool, bool, str], SentFlow] = {}
        # The source address and port of each TCP flow whose SYN was recorded, before any NAT.
        self._opening: set[tuple[int, int]] = set()
        # False once a flow has exceeded ``MAX_FLOWS``; the verdict then cannot be a miss.
        self.is_complete = True
        # The longest packet in bytes, before segmentation.
        self.largest = 0

    def add(
        self,
        ends: Ends,
        packet: Packet,
        *,
        is_reply: bool,
        is_from_host: bool,
        is_probe: bool,
    ) -> None:
        """Note a packet that was sent here."""
        self.largest = max(self.largest, len(packet.data))
        hostname = _queried_name(packet)
        key = ends._replace(client_port=0), is_reply, is_probe, hostname
        is_new = not is_reply and _may_open_connection(packet)
        if key in self._flows:
            self._flows[key]["is_new"] |= is_new
            return
        if len(self._flows) >= MAX_FLOWS:
            self.is_complete = False
            return
        if is_new and ends.proto == TCP and ends.server == ends.dialed:
            self._opening.add((packet.src, packet.sport))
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
            "is_new": is_new,
            "hostname": hostname,
            "sender": self._ownership.pods.get(ends.server if is_reply else ends.client, ""),
            "forward": self._applies(ends.client, ends.server),
            "backward": self._applies(ends.server, ends.client),
        }

    def completes_handshake(self, packet: Packet) -> bool:
        """Return True once for a packet after a recorded SYN, which reveals a Service's server."""
        source = packet.src, packet.sport
        if packet.proto != TCP or source not in self._opening or _may_open_connection(packet):
            return False
        self._opening.remove(source)
        return True

    def _applies(self, sender: int, receiver: int) -> bool:
        fault, source, destination = self._fault, self._targets(sender), self._targets(receiver)
        if fault.far:
            return fault.affects(source, destination)
        # A fault with one side separates its pods from each other too.
        return fault.affects(source, frozenset()) or fault.affects(frozenset(), destination)

    def to_json(self) -> list[SentFlow]:
        """Return the flows in the order of their first packets."""
        # A flow can begin before this node has learned which addresses the fault's pods have.
        for (ends, *_), flow in self._flows.items():
            flow["forward"] |= self._applies(ends.client, ends.server)
            flow["backward"] |= self._applies(ends.server, ends.client)
        return [each.copy() for each in self._flows.values()]
