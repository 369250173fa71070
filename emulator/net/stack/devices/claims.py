"""Claims: a NIC reports to its peers' switch tables the additional addresses that it answers for.

Two cases need them, because no ARP request is broadcast there.  Requests for a machine's address go
only to that machine and its claimants.  Gateways run in the sender's process and cannot use ARP in
another subnet, so they forward an additional address to its latest claimant.  No namespace and no
capture sees a claim.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import BROADCAST_MAC, ZERO_MAC
from podwire.emulator.net.stack.devices.switch_table import MAX_ENTRIES
from podwire.emulator.net.wire.ethernet import Frame

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.underlay import Underlay

# IEEE 802 local experimental.  The payload is a list of addresses.  The destination is broadcast if
# the sender takes them over, and zero if it only repeats its claims.
ETHERTYPE_CLAIM: Final = 0x88B6
# Claims are repeated for peers that have restarted.
REPEAT_S: Final = 10.0
_ADDRESS_LEN: Final = 4


class Claims:
    """Sends and receives the claims of one NIC."""

    def __init__(self, nic: Underlay) -> None:
        self._nic = nic
        self._own: set[int] = set()

    def add(self, ip: int) -> None:
        """Claim an address that the NIC's namespace has added or announced, if peers need that."""
        nic = self._nic
        subnet = nic.table.subnet
        is_needed = nic.table.is_machine(ip) or (subnet is not None and ip in subnet)
        if not is_needed or ip == nic.own_ip() or len(self._own) >= MAX_ENTRIES:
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
        for at in range(0, len(frame.payload), _ADDRESS_LEN):
            ip = int.from_bytes(frame.payload[at : at + _ADDRESS_LEN], "big")
            self._nic.table.add_claim(ip, sender, takes_over=frame.dst == BROADCAST_MAC)

    def _repeat_later(self) -> None:
        kernel = self._nic.ns.kernel
        kernel.timers.at(kernel.clock() + REPEAT_S, self._repeat)

    def _repeat(self) -> None:
        self._own = {ip for ip in self._own if self._nic.ns.arp.answers(ip)}
        if self._own:
            self._send(sorted(self._own), list(self._nic.table.peers), ZERO_MAC)
            self._repeat_later()

    def _send(self, addresses: list[int], peers: list[int], dst: bytes) -> None:
        nic = self._nic
        if not any(nic.table.is_machine(ip) for ip in addresses):
            peers = [peer for peer in peers if not nic.table.is_on_segment(peer)]
        payload = b"".join([ip.to_bytes(_ADDRESS_LEN, "big") for ip in addresses])
        nic.send_to_switch(Frame(dst, nic.mac, ETHERTYPE_CLAIM, payload), peers)
