"""What a machine offers to the others.

The other machines hold a stand-in for each ``Service``, and the machine's own interconnect connects
to nothing else.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.cluster.spec.roster import Member, RosterNode

    # The ports that nodes have opened for programs on the host, such as NodePorts, by the node's
    # address.  Each is a protocol and a port number.
    HostPorts = Mapping[str, Sequence[tuple[str, int]]]
    # TCP MD5 keys, by the address of a node and that of its neighbor.
    Keys = Mapping[str, Mapping[str, str]]

# "underlay" is a UDP port to which only nodes send, and which sends no replies.
Kind = Literal["underlay", "udp", "tcp", "unix"]

# The directory of the stand-ins for other machines' supervisors, in the socket directory.
MACHINES: Final = "machines"


class Service(NamedTuple):
    """``address`` is a loopback address, or a path relative to the socket directory."""

    kind: Kind
    address: str
    port: int = 0

    def __str__(self) -> str:
        if self.kind == "unix":
            return self.address
        return f"{'TCP' if self.kind == 'tcp' else 'UDP'} {self.address}:{self.port}"


class Offer(NamedTuple):
    """``what`` names a service in messages; only the cluster's user may use a guarded one."""

    what: str
    is_guarded: bool = True


@dataclass(frozen=True, slots=True)
class Layout:
    """The ports and sockets that every node has, and the services of the first machine."""

    underlay_ports: tuple[int, ...]
    tcp_ports: tuple[int, ...]
    socket_suffixes: tuple[str, ...]
    servers: Mapping[Service, Offer]
    # The first machine starts it on demand, so it is not in the roster.
    laptop: RosterNode
    # The kinds and numbers of the ports for which one socket can stand in for all nodes.
    sharable: tuple[tuple[Kind, int], ...]

    @property
    def sockets_per_node(self) -> int:
        return len(self.underlay_ports) + len(self.tcp_ports) + len(self.socket_suffixes)

    def services(self, member: Member, *, is_first: bool) -> dict[Service, Offer]:
        """Return the services that a machine always has."""
        found = {supervisor_of(member.name): Offer(f"machine {member.name}")}
        if is_first:
            found |= self.servers
        for node in (*member.nodes, self.laptop) if is_first else member.nodes:
            offer = Offer(node.name)
            found |= {Service("underlay", node.host, port): offer for port in self.underlay_ports}
            found |= {Service("tcp", node.host, port): offer for port in self.tcp_ports}
            found |= {Service("unix", node.name + end): offer for end in self.socket_suffixes}
        return found


def supervisor_of(machine: str) -> Service:
    """Return the service that leads to a machine's supervisor."""
    return Service("unix", f"{MACHINES}/{machine}.ctl")


def host_services(member: Member, ports: HostPorts) -> Iterator[tuple[Service, Offer]]:
    """Yield the services for the host ports of a machine's nodes; other addresses are skipped."""
    for node in member.nodes:
        for protocol, port in ports.get(node.host, ()):
            kind: Kind = "tcp" if protocol == "tcp" else "udp"
            yield Service(kind, node.host, port), Offer(node.name)


def parse_ports(entries: Iterable[Sequence[object]]) -> list[tuple[str, int]]:
    """Validate the host ports of one node; raises ValueError or TypeError."""
    found = []
    for protocol, port in entries:
        if protocol not in ("tcp", "udp") or not isinstance(port, int) or not 0 < port < 1 << 16:
            raise ValueError(f"not a port: {protocol!r:.20} {port!r:.20}")
        found.append((str(protocol), port))
    return found
