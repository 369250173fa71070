"""The roster: what speakers need to take over a layer 2 address without the control plane.

MetalLB's speakers each watch all Nodes and EndpointSlices and rank the candidates.  Here the
control plane ranks them once, in a ConfigMap.  A speaker answers for an address if its memberlist
considers all nodes before it failed, and lists the failed nodes in an annotation of its Node, from
which the control plane updates the Service's condition.

As in MetalLB, a NotReady node keeps its addresses.  The control plane needs evidence that it lives,
so some members are witnesses: they report on all members, with an empty list if none has failed.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.client.meta import annotations_of

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

    # The candidates in the order of their succession, each with its interfaces; none means all.
    Ranking = Mapping[str, list[str]]

NAMESPACE: Final = "kube-system"
NAME: Final = "metallb-speakers"
SELECTOR: Final = f"metadata.name={NAME}"
FAILED: Final = "podwire.dev/failed-speakers"
# Candidates for each address.  This bounds the ConfigMap, and the nodes of a large cluster that run
# memberlist.  If all of them fail, the address moves once they are NotReady and reported.
MAX_RANKED: Final = 16
# memberlist's port without an installation.  Users' agents need the default port, and this one is
# above the ranges of NodePorts and of ephemeral ports.
BUILT_IN_PORT: Final = 61946


class Roster(NamedTuple):
    """``members`` are the addresses of memberlist's nodes; ``rankings`` are by Service."""

    is_installed: bool = False
    members: Mapping[str, str] = {}
    rankings: Mapping[str, Ranking] = {}

    @property
    def witnesses(self) -> list[str]:
        """The members that report on all others, and not only on those in their rankings."""
        return [*self.members][:MAX_RANKED]

    def data(self) -> dict[str, str]:
        """Return the ConfigMap's data."""
        return {name: json.dumps(value) for name, value in self._asdict().items()}


def read_roster(config_map: Object | None) -> Roster:
    """Parse the ConfigMap; the control plane overwrites a damaged one, which counts as empty."""
    try:
        is_installed, members, rankings = (
            json.loads((config_map or {})["data"][name]) for name in Roster._fields
        )
        return Roster(
            bool(is_installed),
            {name: str(address) for name, address in members.items()},
            {key: {x: [*names] for x, names in each.items()} for key, each in rankings.items()},
        )
    except KeyError, ValueError, TypeError, AttributeError:
        return Roster()


def failed_speakers(node: Object) -> tuple[str, ...]:
    """Return the nodes that a Node's speaker has reported as failed."""
    return tuple(filter(None, annotations_of(node).get(FAILED, "").split(",")))


def has_report(node: Object) -> bool:
    """Return whether a Node's speaker reports failed nodes, even if there are none."""
    return FAILED in annotations_of(node)


def first_alive(ranking: Iterable[str], failed: Collection[str]) -> str:
    """Return the node that answers for an address in the view of one speaker."""
    return next((name for name in ranking if name not in failed), "")


def owners(reports: Mapping[str, Collection[str]]) -> list[str]:
    """Return the nodes that answer, given the failed nodes of each candidate in ranked order.

    The first has the fewest accusers.  Any other has lost contact with it, as in a partition.
    """
    claimants = [name for name, failed in reports.items() if first_alive(reports, failed) == name]
    best = min(claimants or reports, key=lambda x: sum(x in failed for failed in reports.values()))
    return [best, *(name for name in claimants if best in reports[name] and name != best)]
