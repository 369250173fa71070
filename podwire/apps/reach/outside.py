"""Makes the client machine represent addresses outside the cluster.

Each address gets its own network namespace there, so that it can be the source of a connection.
All routes are for single addresses, because the outside may share a range with the cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.topology import NIC

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

MACHINE: Final = "client-0"
# Each is a network namespace, and a row and a column of the matrix.
MAX_ADDRESSES: Final = 2048
# The next hop of each namespace.  No device has this address; a static neighbor entry resolves it.
_GATEWAY: Final = parse_ip("169.254.1.2")


class Outside:
    """The outside addresses, and the routes between them and the cluster."""

    def __init__(self, kernel: Kernel, address: int, nodes: Iterable[Kernel]) -> None:
        """``kernel`` and ``address`` are those of the client machine."""
        self._kernel = kernel
        self._address = address
        self._nodes = list(nodes)
        self.addresses = {address}
        kernel.root.sysctl["net.ipv4.ip_forward"] = 1

    def add(self, address: int) -> None:
        """Give an address to the outside; raises UsageError if there are too many."""
        if address in self.addresses:
            return
        if len(self.addresses) > MAX_ADDRESSES:
            raise UsageError(
                f"the policies and flows distinguish more than {MAX_ADDRESSES:,} ranges of outside "
                "addresses; check fewer policies at a time"
            )
        self.addresses.add(address)
        self._add_namespace(f"out{len(self.addresses)}", address)
        for node in self._nodes:
            _route(node.root, address, self._address)

    def _add_namespace(self, name: str, address: int) -> None:
        """Create a namespace with an address, behind a veth device of the same name."""
        root = self._kernel.root
        namespace = self._kernel.netns_add(name)
        root.link_add(name, "veth", peer=NIC, peer_ns=namespace)
        root.link_set(name, up=True)
        root.route_replace(Route(Prefix.single(address), dev=name))
        namespace.link_set(NIC, up=True)
        namespace.addr_add(NIC, address, 32)
        namespace.neigh_replace(NIC, _GATEWAY, root.link(name).mac)
        namespace.route_add(Route(Prefix(0, 0), dev=NIC, gateway=_GATEWAY, onlink=True))

    def add_routes(self, next_hops: Mapping[int, int]) -> None:
        """Let the outside reach addresses in the cluster, each through the given node."""
        for address, node in next_hops.items():
            _route(self._kernel.root, address, node)


def _route(ns: NetNs, address: int, next_hop: int) -> None:
    # All machines share one segment, even if they are in different subnets.
    # A routing daemon does not learn and announce the routes of the protocol "kernel".
    ns.route_replace(Route(Prefix.single(address), NIC, next_hop, protocol="kernel", onlink=True))
