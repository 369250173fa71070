"""An ``Obstacle``: a finding with its extent, which decides what else it explains.

A finding states that the link between node-0 and node-1 is cut.  Its obstacle adds that the fault
lies between these two machines, and breaks everything that they exchange.  So when their BGP
session turns out to be down, it becomes an effect of the cut instead of a second finding.

The functions at the end build the names and commands in the sentences of such findings.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field, replace
from enum import Flag, auto
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, replacing
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text import phrases

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import Mismatch

API_SERVER: Final = "controlplane"
ETCD: Final = "etcd"
# A sentence lists this many names.
MAX_NAMES: Final = 3
# A remedy has commands for this many machines, or lost entries.
MAX_REPAIRED: Final = 8


class Breaks(Flag):
    """What an obstacle disrupts."""

    NOTHING = 0
    # The packets of pods between nodes.
    PODS = auto()
    # The exchange of routes.
    ROUTES = auto()
    # The updates of the rules for Services.
    SERVICES = auto()
    # The reports of the kubelet, so that the node's pods become unready.
    KUBELET = auto()
    EVERYTHING = PODS | ROUTES | SERVICES | KUBELET


@dataclass(slots=True)
class Obstacle:
    """A fault between ``nodes`` and ``peers``; without peers, between them and all machines."""

    finding: Finding
    breaks: Breaks
    nodes: frozenset[str]
    peers: frozenset[str] = frozenset()
    # Set if the fault is a daemon's.
    daemon: str = ""
    # The namespaces and names of the pods that cannot start because of it.
    pods: frozenset[tuple[str, str]] = frozenset()
    # Set if it is limited to one link of its machines.
    segment: str = ""
    # Whether it is a router's firewall that drops packets of other machines.
    filters_transit: bool = False
    # Whether the pods' packets take a detour around it.
    is_bypassed: bool = False
    # Only in a routed network: whether it is on the path between two other machines.
    lies_between: Callable[[tuple[str, str]], bool] | None = None
    # The kernel state that it reports or explains.
    deviations: list[Mismatch] = field(default_factory=list)

    @property
    def is_physical(self) -> bool:
        """Whether a machine or a link has failed."""
        return self.finding.depth <= Depth.LINK

    @property
    def loses_all_packets(self) -> bool:
        """Whether a machine or a link has failed completely, and is not only slow or lossy."""
        return Breaks.PODS in self.breaks and self.is_physical

    def involves(self, name: str) -> bool:
        """Return whether a machine is on one of its two sides."""
        return name in self.nodes or name in self.peers

    def separates(self, one: str, other: str) -> bool:
        """Return whether it lies between two machines, at their ends or on the path."""
        if self.adjoins(one, other):
            return True
        return one != other and self.lies_between is not None and self.lies_between((one, other))

    def adjoins(self, one: str, other: str) -> bool:
        """Return whether two machines are on its two sides."""
        if one == other:
            return False
        if not self.peers:
            return one in self.nodes or other in self.nodes
        if one in self.nodes and other in self.peers:
            return True
        return other in self.nodes and one in self.peers

    def is_on_link(self, one: str, other: str, segment: str) -> bool:
        """Return whether it lies between two neighbors on their link ``segment``."""
        return self.segment in ("", segment) and self.adjoins(one, other)

    def add_effects(self, effects: Iterable[str]) -> None:
        """Append the effects that the finding does not have yet."""
        merged = dict.fromkeys((*self.finding.effects, *effects))
        self.finding = replace(self.finding, effects=tuple(merged))

    def absorb(self, *findings: Finding) -> None:
        """Turn findings that follow from this obstacle into its effects."""
        self.add_effects(finding.cause for finding in findings)
        self.finding = replacing(self.finding, *findings)


def breaking_routes(obstacles: Iterable[Obstacle]) -> list[Obstacle]:
    """Return the obstacles across which nodes exchange no routes, not even through a relay."""
    return [
        obstacle
        for obstacle in obstacles
        if Breaks.ROUTES in obstacle.breaks and not obstacle.is_bypassed
    ]


def sides(pairs: Iterable[tuple[str, str]]) -> Iterator[tuple[frozenset[str], frozenset[str]]]:
    """Cover pairs of machines with few pairs of groups, so that each needs only one sentence.

    Each machine of the first group forms a pair with each of the second.  The pairs a–c, a–d, b–c,
    b–d and c–e give the sides ({c}, {a, b, e}) and ({d}, {a, b}).
    """
    partners: dict[str, set[str]] = {}
    for one, other in pairs:
        partners.setdefault(one, set()).add(other)
        partners.setdefault(other, set()).add(one)

    while partners:
        # Take the machine with the most partners, and all that have exactly the same ones.
        most_partners = max(partners.values(), key=len)
        far = frozenset(most_partners)
        near = frozenset(name for name in partners if partners[name] == far)
        yield near, far

        for name in near:
            del partners[name]
        for name in far - near:
            partners[name] -= near
            if not partners[name]:
                del partners[name]


def sole(names: Collection[str]) -> str:
    """Return the name if there is exactly one, otherwise ""."""
    return min(names) if len(names) == 1 else ""


def natural_key(name: str) -> tuple[int, str]:
    """Return a sort key by which node-2 comes before node-10."""
    return len(name), name


def in_natural_order(names: Iterable[str]) -> list[str]:
    """Sort names so that node-2 comes before node-10."""
    return sorted(names, key=natural_key)


def listed(names: Collection[str], plural: str = "nodes") -> str:
    """Return "a, b and c", or the first of many names and their number."""
    ordered = in_natural_order(names)
    if len(ordered) > MAX_NAMES:
        return f"{ordered[0]} and {len(ordered) - 1} other {plural}"
    return phrases.listed(ordered)


def words(line: str | Sequence[str]) -> tuple[str, ...]:
    """Return the arguments of a command; in a string, only spaces have a meaning."""
    return tuple(line.split(" ") if isinstance(line, str) else line)


def reported(repair: str) -> Sequence[str]:
    """Return the arguments of a node's repair command, which the node has quoted for a shell."""
    return shlex.split(repair)


def on_node(node: str, commands: Iterable[str | Sequence[str]]) -> str:
    """Return a command line for the host that runs commands (see ``words``) on a node."""
    distinct = dict.fromkeys(map(words, commands))
    return " && ".join(str(suggest("exec", node, "--", *arguments)) for arguments in distinct)


def heal_all() -> str:
    """Return the remedy for a link whose fault cannot be healed separately."""
    return Remedy("Restore the link; this command ends all injected faults", suggest("heal"))
