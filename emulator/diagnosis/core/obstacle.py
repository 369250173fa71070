"""A finding with its extent, which decides what else it explains."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field, replace
from enum import Flag, auto
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text import phrases
from podwire.emulator.diagnosis.core.finding import Depth

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from podwire.emulator.diagnosis.core.finding import Finding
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
    """A fault between ``nodes`` and ``peers``; without peers, between them and all machines.

    ``daemon`` is set if the fault is a daemon's, and ``pods`` are the namespaces and names of the
    pods that cannot start because of it.  ``segment`` limits it to one link, and ``lies_between``
    tells whether it is on the way between two machines that are not its own ends.
    """

    finding: Finding
    breaks: Breaks
    nodes: frozenset[str]
    peers: frozenset[str] = frozenset()
    daemon: str = ""
    pods: frozenset[tuple[str, str]] = frozenset()
    segment: str = ""
    # Whether it is a router's firewall that drops packets of other machines.
    filters_transit: bool = False
    # Whether the pods' packets take a detour around it.
    is_bypassed: bool = False
    lies_between: Callable[[tuple[str, str]], bool] | None = None
    # The kernel state that it reports or explains.
    deviations: list[Mismatch] = field(default_factory=list)

    @property
    def is_physical(self) -> bool:
        """Whether a machine or a link has failed."""
        return self.finding.depth <= Depth.LINK

    def separates(self, one: str, other: str) -> bool:
        """Return whether it lies between two machines."""
        if self.adjoins(one, other):
            return True
        return one != other and self.lies_between is not None and self.lies_between((one, other))

    def adjoins(self, one: str, other: str) -> bool:
        """Return whether two machines are its own ends."""
        return one != other and any(
            near in self.nodes and (not self.peers or far in self.peers)
            for near, far in ((one, other), (other, one))
        )

    def add_effects(self, effects: Iterable[str]) -> None:
        """Append consequences to the finding."""
        merged = dict.fromkeys((*self.finding.effects, *effects))
        self.finding = replace(self.finding, effects=tuple(merged))


def in_natural_order(names: Iterable[str]) -> list[str]:
    """Sort names so that node-2 comes before node-10."""
    return sorted(names, key=lambda name: (len(name), name))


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
    try:
        return shlex.split(repair)
    except ValueError:  # earlier releases did not quote names
        return words(repair)


def on_node(node: str, commands: Iterable[str | Sequence[str]]) -> str:
    """Return a command line for the host that runs commands (see ``words``) on a node."""
    distinct = dict.fromkeys(map(words, commands))
    return " && ".join(str(suggest("exec", node, "--", *each)) for each in distinct)


def heal_all() -> str:
    """Return the remedy for a link whose fault cannot be healed separately."""
    return f"Restore the link; this command ends all injected faults: {suggest('heal')}"


def sides(pairs: Iterable[tuple[str, str]]) -> Iterator[tuple[frozenset[str], frozenset[str]]]:
    """Cover pairs of machines with few pairs of groups: one node against 29 others is one."""
    neighbours: dict[str, set[str]] = {}
    for one, other in pairs:
        neighbours.setdefault(one, set()).add(other)
        neighbours.setdefault(other, set()).add(one)
    while neighbours:
        far = frozenset(neighbours[max(neighbours, key=lambda name: len(neighbours[name]))])
        near = frozenset(name for name, others in neighbours.items() if others == far)
        yield near, far
        for name in far:
            neighbours[name] -= near
        neighbours = {name: each for name, each in neighbours.items() if each and name not in near}
