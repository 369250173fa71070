"""The forwarding decisions of the switch that connects the machines' NICs.

No process runs that switch: each NIC has its own copy of the table, in which a port is a peer's
IPv4 address.  Unlike a real switch it knows each machine's addresses and permanent MAC address, so
the ARP requests, neighbor solicitations and unicast traffic of a large cluster are never flooded.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.addr import Prefix

# Entries in each of the tables of learned MAC addresses, claimed addresses, IPv6 addresses and
# removed peers.  A full table evicts its oldest entry.
MAX_ENTRIES: Final = 4096
AGEING_S: Final = 300.0  # of learned MAC addresses (IEEE 802.1D)
# Storm control: the copies of flooded frames that one NIC may send per second, and in one burst.
MAX_FLOODED_PER_S: Final = 4000


def _no_address(ip: int) -> bool:
    return False


def _no_machine(ip: int) -> int:
    return 0


class SwitchTable:
    """The peers of one NIC, and what it has learned from their frames."""

    def __init__(self) -> None:
        # The NIC's segment; None if all peers are on it.
        self.subnet: Prefix | None = None
        self.subnet6: Prefix | None = None
        # Whether an address is planned for a machine, which may not be a peer yet.
        self.is_planned: Callable[[int], bool] = _no_address
        # The IPv4 address of the machine for which an IPv6 address is planned, or 0.
        self.planned_owner: Callable[[int], int] = _no_machine
        # The machine's IPv4 address for each IPv6 address that a peer has reported.
        self._ipv6_owners: dict[int, int] = {}
        # False if a peer may be a real VXLAN endpoint, which sends no frames.
        self.all_send_frames = False
        self._heard: set[int] = set()  # the peers that have sent a frame nevertheless
        # Machine addresses at which a server is reachable even while the machine is not.
        self.servers: set[int] = set()
        # Permanent MAC addresses by peer, and the reverse.
        self.peers: dict[int, bytes] = {}
        self._by_mac: dict[bytes, int] = {}
        self._removed: dict[int, bytes] = {}
        # Other source MAC addresses, with their peer and the time of their last frame.
        self._learned: dict[bytes, tuple[int, float]] = {}
        # By address, the peers that have claimed it; the latest is last.
        self._claimants: dict[int, list[int]] = {}
        # Peers outside ``subnet`` that broadcast to this NIC, because their own subnet is larger.
        self._joined: set[int] = set()
        self._flood_credit = 0.0
        self._flooded_at = -math.inf

    def add(self, ip: int, mac: bytes) -> None:
        """Add or replace a peer."""
        if ip in self.peers:
            self.remove(ip)
        self._removed.pop(ip, None)
        if mac in self._learned and self._learned[mac][0] != ip:
            # Its frames were attributed to the machine that had its host address before.
            del self._learned[mac]
        self.peers[ip] = mac
        self._by_mac[mac] = ip

    def remove(self, ip: int) -> None:
        """Remove a peer, if it exists."""
        mac = self.peers.pop(ip, None)
        if mac is not None:
            self._by_mac.pop(mac, None)
            self._joined.discard(ip)
            self._heard.discard(ip)
            if len(self._removed) >= MAX_ENTRIES:
                del self._removed[next(iter(self._removed))]
            self._removed[ip] = mac

    def add_ipv6(self, address: int, ip: int) -> None:
        """Record the IPv6 address of the machine ``ip``."""
        if self.machine_at(address) != ip:
            if len(self._ipv6_owners) >= MAX_ENTRIES:
                del self._ipv6_owners[next(iter(self._ipv6_owners))]
            self._ipv6_owners[address] = ip

    def machine_at(self, ip: int) -> int:
        """Return the IPv4 address of the machine with an IPv6 address; others are unchanged."""
        if ip <= IP_MAX:
            return ip
        return self._ipv6_owners.get(ip) or self.planned_owner(ip) or ip

    def is_in_subnet(self, ip: int) -> bool:
        """Report whether an address belongs to the segment's subnet of its family."""
        subnet = self.subnet6 if ip > IP_MAX else self.subnet
        return subnet is not None and ip in subnet

    def is_on_segment(self, peer: int) -> bool:
        """Report whether frames reach a machine without the gateway."""
        return self.subnet is None or peer in self.subnet or peer in self._joined

    def is_machine(self, ip: int) -> bool:
        """Report whether an address is that of a present, past or planned machine."""
        ip = self.machine_at(ip)
        return ip in self.peers or ip in self._removed or self.is_planned(ip)

    def needs_proxy(self, ip: int) -> bool:
        """Report whether the switch resolves an address for a peer that does not reply itself."""
        peer = self.machine_at(ip)
        may_be_silent = ip in self.servers or not (self.all_send_frames or peer in self._heard)
        return may_be_silent and peer in self.peers and self.is_on_segment(peer)

    # -- learning --------------------------------------------------------------------------------

    def learn(self, mac: bytes, peer: int, now: float) -> bool:
        """Record the source of a frame; return True if a permanent address changed its port."""
        if not self.all_send_frames and peer in self.peers:
            self._heard.add(peer)
        before = self._learned.pop(mac, None)
        owner = self._by_mac.get(mac)
        if self.peers.get(peer) != mac:
            if len(self._learned) >= MAX_ENTRIES:
                del self._learned[next(iter(self._learned))]
            self._learned[mac] = (peer, now)
        return owner is not None and (before is None) == (mac in self._learned)

    def join(self, peer: int) -> None:
        """Record that a peer has broadcast to this NIC."""
        if peer in self.peers and not self.is_on_segment(peer):
            self._joined.add(peer)

    def add_claim(self, ip: int, peer: int, *, takes_over: bool) -> None:
        """Record that ``peer`` answers for ``ip``, in addition to its own addresses."""
        if peer not in self.peers:
            return
        if ip not in self._claimants and len(self._claimants) >= MAX_ENTRIES:
            del self._claimants[next(iter(self._claimants))]
        known = self._claimants.get(ip, [])
        if takes_over:
            self._claimants[ip] = [each for each in known if each != peer] + [peer]
        elif peer not in known:
            self._claimants[ip] = [peer, *known]

    # -- forwarding ------------------------------------------------------------------------------

    def owner_of(self, mac: bytes) -> int | None:
        """Return the peer whose permanent address this is, unless another peer uses it now."""
        return None if mac in self._learned else self._by_mac.get(mac)

    def port_of(self, mac: bytes, now: float) -> int | None:
        """Return the peer that has a unicast address; None if it is unknown."""
        learned = self._learned.get(mac)
        if learned is not None:
            if learned[0] in self.peers and now < learned[1] + AGEING_S:
                return learned[0]
            del self._learned[mac]
        return self._by_mac.get(mac)

    def was_removed(self, mac: bytes) -> bool:
        """Report whether this is the permanent address of a removed peer."""
        return mac in self._removed.values()

    def responders(self, ip: int) -> list[int]:
        """Return the peers that receive requests for the address of a machine."""
        candidates = (self.machine_at(ip), *self._claimants.get(ip, []))
        return [peer for peer in candidates if peer in self.peers and self.is_on_segment(peer)]

    def claimant_of(self, ip: int) -> int | None:
        """Return the peer to which the gateway of another subnet forwards an additional address."""
        present = [peer for peer in self._claimants.get(ip, []) if peer in self.peers]
        return present[-1] if present else None

    def segment(self) -> list[int]:
        """Return the peers on the segment; of those that share a NIC, the first."""
        ports: dict[bytes, int] = {}
        for peer, mac in self.peers.items():
            if self.is_on_segment(peer):
                ports.setdefault(mac, peer)
        return list(ports.values())

    def may_flood(self, copies: int, now: float) -> bool:
        """Apply storm control to one frame."""
        earned = (now - self._flooded_at) * MAX_FLOODED_PER_S
        self._flood_credit = min(float(MAX_FLOODED_PER_S), self._flood_credit + earned)
        self._flooded_at = now
        if self._flood_credit < 1:
            return False
        self._flood_credit -= copies
        return True
