"""Real and emulated addresses of nodes.

Peers advertise real addresses, so that programs outside the emulated network can join.  Users see
and enter the emulated ones, and nodes use them among themselves, so that their traffic is subject
to the node's routes, firewall and link impairments.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_LOOPBACK: Final = Prefix.parse("127.0.0.0/8")
# Among this node's neighbours on the loopback there are only nodes.
_NODES_LENGTH: Final = 24
# Of two nodes whose addresses are at most this far apart, the lower one opens the connection.
_NEAR: Final = 16


class NodeAddresses:
    """``host`` is this node's real address, ``nodes`` are real and emulated addresses of all.

    ``find`` returns the real address of a node that has joined later, once packets have come from
    it, by its emulated address.
    """

    def __init__(
        self,
        host: str,
        nodes: Iterable[tuple[str, str]] = (),
        find: Callable[[str], str | None] = lambda ip: None,
    ) -> None:
        self.host = host
        self._find = find
        own = parse_ip(host)
        self._is_on_loopback = own in _LOOPBACK
        self._neighbours = Prefix.of(own, _NODES_LENGTH)
        self._emulated: dict[str, str] = {}
        self._real: dict[str, str] = {}
        for real, emulated in nodes:
            self.add(real, emulated)

    def add(self, real: str, emulated: str) -> None:
        """Add or change a node."""
        self._emulated[real] = emulated
        self._real[emulated] = real

    def remove(self, real: str, emulated: str) -> None:
        """Forget a node."""
        if self._real.pop(emulated, None) and self._emulated.get(real) == emulated:
            del self._emulated[real]

    def shown(self, address: str) -> str:
        """Return ``IP[:PORT]`` as users see it: with the emulated address, if it is a node's."""
        return _replace_ip(address, self._emulated)

    def real(self, address: str) -> str:
        """The reverse; other text stays as it is."""
        ip = address.partition(":")[0]
        if ip not in self._real and ip not in self._emulated:
            found = self._find(ip)
            if found is not None:
                self.add(found, ip)
        return _replace_ip(address, self._real)

    def is_node(self, address: str) -> bool:
        """True for the real address of a node."""
        return address.partition(":")[0] in self._emulated

    def is_on_host(self, address: str) -> bool:
        """True for a program on this host that is no node: it is reached from ``host``."""
        ip = address.partition(":")[0]
        if ip in self._emulated or not self._is_on_loopback:
            return False
        try:
            return parse_ip(ip) in _LOOPBACK
        except UsageError:
            return False

    def can_connect(self, address: str) -> bool:
        """True for nodes and programs on this host.

        Peers advertise peers' addresses.  They cannot make a node connect to anything else.  A node
        that is not known yet has just joined, and connects itself.
        """
        ip = address.partition(":")[0]
        if ip in self._emulated:
            return True
        return self.is_on_host(address) and parse_ip(ip) not in self._neighbours

    def opens_first(self, address: str) -> bool:
        """True if this node opens the connection when both have just started.

        A peer accepts 20 connections a second, so in a large cluster each node opens about half.
        """
        if not self.is_node(address):
            return True
        distance = parse_ip(address.partition(":")[0]) - parse_ip(self.host)
        return (distance > 0) != (abs(distance) > _NEAR and distance % 2 == 1)


def _replace_ip(address: str, table: dict[str, str]) -> str:
    ip, colon, port = address.partition(":")
    return table.get(ip, ip) + colon + port
