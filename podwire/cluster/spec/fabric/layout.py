"""What a cluster file says about racks, routers and links, before addresses are assigned."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.topology import MTU

if TYPE_CHECKING:
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.topology import Role, Segment
    from podwire.emulator.spec.rack import Rack

# The addresses of a spine's links are in one /24, which has room for 127 routers of racks.
MAX_RACKS: Final = 32
# In each zone.
MAX_SPINES: Final = 8
DEFAULT_SPINES: Final = 2
# Each router is a process, and each interface has two sockets and usually a BGP session.
MAX_ROUTERS: Final = 128
MAX_LINKS: Final = 1024
MAX_INTERFACES: Final = 100
# Routers have the addresses below these in a subnet.
FIRST_NODE: Final = 11
FIRST_CLIENT: Final = 10
MAX_NODES_PER_RACK: Final = 255 - FIRST_NODE
RACK_LABEL: Final = "rack"


class Router(NamedTuple):
    """A router; ``where`` is the field of the cluster file that defines it, for error messages."""

    name: str
    asn: int
    where: str
    speaks_bgp: bool = True
    role: Role = ""
    rack: str = ""
    zone: str = ""


class Wire(NamedTuple):
    """A link or a shared segment, with the names of its machines in order.

    ``addresses`` has one for each of ``ends``, or is empty until ``subnets`` assigns them; the same
    module fills in a missing ``prefix``.  ``loss`` is in percent, and ``rate`` in bits per second.
    """

    name: str
    ends: tuple[str, ...]
    where: str
    prefix: Prefix | None = None
    addresses: tuple[int, ...] = ()
    mtu: int = MTU
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    rate: int = 0


class Layout(NamedTuple):
    """The fields of the file.  ``routers`` and ``wires`` are in addition to those of the racks."""

    racks: tuple[Rack, ...]
    spines: int
    zone_delay_s: float
    routers: tuple[Router, ...]
    wires: tuple[Wire, ...]
    # The names of the entries of ``routers`` that have an ``as``.
    numbered: frozenset[str]

    def node_count(self, default: int) -> int:
        """Return the number of nodes that ``racks[].nodes`` imply; a rack without it has one."""
        counts = [rack.nodes for rack in self.racks if rack.nodes is not None]
        uncounted = len(self.racks) - len(counts)
        return sum(counts) + uncounted if counts else default


class Fabric(NamedTuple):
    """A cluster's routed network; the interfaces are in the ``NodeSpec`` of each machine."""

    layout: Layout
    segments: tuple[Segment, ...]
