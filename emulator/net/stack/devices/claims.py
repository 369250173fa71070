"""Claims: a NIC reports to its peers' switch tables the additional addresses that it answers for.

Two cases need them, because no ARP request or neighbor solicitation is flooded there.  Requests for
a machine's address go only to that machine and its claimants.  Gateways run in the sender's process
and cannot resolve addresses in another subnet, so they forward an additional address to its latest
claimant.  No namespace and no capture sees a claim.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import BROADCAST_MAC, IP_MAX, ZERO_MAC, pack_ip, unpack_ip
from podwire.emulator.net.stack.devices.switch_table import MAX_ENTRIES
from podwire.emulator.net.wire.ethernet import Frame

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.underlay import Underlay

# IEEE 802 local experimental.  The payload is a list of addresses.  The destination is broadcast if
# the sender takes them over, and zero if it only repeats its claims.
ETHERTYPE_CLAIM: Final = 0x88B6
ETHERTYPE_CLAIM6: Final = 0x88B7  # the same for IPv6 addresses
# Claims are repeated for peers that have restarted.
REPEAT_S: Final = 10.0


class Claims:
    """Sends and receives the claims of one NIC."""

    def __init__(self, nic: Underlay) -> None:
        self._nic = nic
        self._own: set[int] = set()

    def add(self, ip: int) -> None:
        """Claim an address that the NIC's namespace has added or announced, if peers need that."""
        nic = self._nic
        is_needed = nic.table.is_machine(ip) or nic.table.is_in_subnet(ip)
        is_own = is_needed and nic.table.machine_at(ip) == nic.own_ip()
        if not is_needed or is_own or len(self._own) >= MAX_ENTRIES:
            return
        if not self._own:
            self._repeat_later()
        self._own.add(ip)
        self._send([ip], list(nic.table.peers), BROADCAST_MAC)

    def send_to(self, peer: int) -> None:
        """Send all claims to a new peer."""
        if self._own:
            self._send(sorted(self._own), [peer], ZERO_MAC)

    def receive(self, sender: int, frame: Frame) -> None:
        """Enter a peer's claims into the switch table."""
        size = 4 if frame.ethertype == ETHERTYPE_CLAIM else 16
        for at in range(0, len(frame.payload), size):
            ip = unpack_ip(frame.payload[at : at + size])
            self._nic.table.add_claim(ip, sender, takes_over=frame.dst == BROADCAST_MAC)

    def _repeat_later(self) -> None:
        kernel = self._nic.ns.kernel
        kernel.timers.at(kernel.clock() + REPEAT_S, self._repeat)

    def _repeat(self) -> None:
        self._own = {ip for ip in self._own if self._nic.ns.layer(ip).resolver.answers(ip)}
        if self._own:
            self._send(sorted(self._own), list(self._nic.table.peers), ZERO_MAC)
            self._repeat_later()

    def _send(self, addresses: list[int], peers: list[int], dst: bytes) -> None:
        nic = self._nic
        if not any(nic.table.is_machine(ip) for ip in addresses):
            peers = [peer for peer in peers if not nic.table.is_on_segment(peer)]
        for ethertype, is_ipv6 in ((ETHERTYPE_CLAIM, False), (ETHERTYPE_CLAIM6, True)):
            payload = b"".join([pack_ip(ip) for ip in addresses if (ip > IP_MAX) == is_ipv6])
            if payload:
                nic.send_to_switch(Frame(dst, nic.mac, ethertype, payload), peers)
