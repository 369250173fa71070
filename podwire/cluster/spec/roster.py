"""The roster: the machines of a cluster and their nodes.

The first machine changes and stores it, and all others follow it.  In this package, a *member* is a
real machine; in the topology, a machine is an emulated one, such as a node.
"""

from __future__ import annotations

import functools
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

DEFAULT_PORT: Final = 6444
MACHINE_LABEL: Final = "podwire.dev/machine"


@dataclass(frozen=True, slots=True)
class RosterNode:
    """A node, or a client outside the cluster."""

    name: str
    # Its emulated address.
    ip: str
    # Its loopback address, which is unique in the cluster and the same on every machine.
    host: str
    zone: str = ""
    is_client: bool = False
    has_kubelet: bool = True
    # Its prefix length and default gateway, if they are not those of the node network.
    length: int = 0
    gateway: str = ""
    # Its IPv6 address with the prefix length, and its IPv6 gateway, unless both are the defaults.
    ip6: str = ""
    gateway6: str = ""


@dataclass(frozen=True, slots=True)
class Member:
    """A real machine."""

    name: str
    nodes: tuple[RosterNode, ...]
    # The HOST:PORT at which it may accept links; "" if it accepts none.
    address: str
    # The SHA-256 hash of its only valid certificate, in hexadecimal.
    fingerprint: str
    # Its version when it joined.
    release: str
    # Selects the loopback addresses that are reserved for nodes added to it later.
    slot: int = 0


@dataclass(frozen=True)
class Roster:
    """All members in the order of joining.  ``revision`` increases with each change."""

    revision: int
    members: tuple[Member, ...]

    @property
    def first(self) -> Member:
        """The member that runs etcd and the control plane."""
        return self.members[0]

    @functools.cached_property
    def by_name(self) -> Mapping[str, Member]:
        return {member.name: member for member in self.members}

    @functools.cached_property
    def by_node(self) -> Mapping[str, Member]:
        """The member of each node, by the node's name."""
        return {node.name: member for member in self.members for node in member.nodes}

    def to_json(self) -> dict[str, Any]:
        return {"revision": self.revision, "members": [*map(asdict, self.members)]}

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> Roster:
        """Read the result of ``to_json``; raises KeyError or TypeError for anything else."""
        members = (
            Member(**{**each, "nodes": tuple(RosterNode(**node) for node in each["nodes"])})
            for each in document["members"]
        )
        return cls(document["revision"], tuple(members))
