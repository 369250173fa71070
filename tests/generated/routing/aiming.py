"""Aims a death or a cut at the path that a flow uses at that moment.

Several paths can be equally good, so only the nodes' tables tell which node relays.  They choose
the victim, but not what is expected afterwards.
"""

from __future__ import annotations

import itertools
from dataclasses import replace
from typing import TYPE_CHECKING

from tests.generated.routing.changes import Change, Kind
from tests.generated.routing.graph import both_ways
from tests.generated.routing.observation import follow_routes

if TYPE_CHECKING:
    from tests.generated.routing.changes import Step
    from tests.generated.routing.observation import Observed


def aimed(step: Step, network: Observed) -> Step:
    """Return the step with only such changes as a graph can apply."""
    return replace(step, changes=tuple(_aimed(change, network) for change in step.changes))


def _aimed(change: Change, network: Observed) -> Change:
    """The change's value is the position on the path, from 0 to below 1."""
    if change.kind not in (Kind.DEATH_ON_PATH, Kind.CUT_ON_PATH):
        return change
    path = follow_routes(network, *change.nodes) or list(change.nodes)
    if change.kind is Kind.DEATH_ON_PATH and (relays := path[1:-1]):
        return Change(Kind.DEATH, (relays[int(change.value * len(relays))],))
    links = list(itertools.pairwise(path))
    return Change(Kind.CUT, links=both_ways([links[int(change.value * len(links))]]))
