"""Draws the paths on which relays carry pods' packets around broken links.

Each node knows only the first relay towards a peer; diagnosis joins these into whole paths.  A few
broken links can cause dozens of paths, most of which are parts of longer ones.  In the chain
a – b – c – d, for example, the path from a to d also shows those from a to c and from b to d.  The
picture therefore draws the longest paths, and each hop only once.
"""

from __future__ import annotations

from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.obstacle import in_natural_order
from podwire.diagnosis.core.routing.detours import in_order, relays_between, with_reason
from podwire.map.core.element import Element, element
from podwire.map.core.scene.geometry import rounded
from podwire.map.core.scene.shapes import arrowhead, path, rect

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.map.core.scene.geometry import Box, Point
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.scene.space import Space

# The names of a path's source, its relays and its target.
Path = tuple[str, ...]

# More paths than this cannot be told apart; selecting a machine or a link shows its own.
MAX_DETOURS: Final = 3
# The distance of a label's center from its relay's card, and how far it may move from there.
_LABEL_OFFSET: Final = 12
_LABEL_REACH: Final = 80


class Detour(NamedTuple):
    """The lines of one path, the names of its machines, and the places for its label."""

    lines: Element
    names: Path
    spots: list[Point]

    def label(self, space: Space) -> Element | None:
        """Return the label that names the relays, or a shorter one if that has no room."""
        source, *relays, target = self.names
        via = f"via {in_order(relays)}"
        if len(relays) == 1:
            texts = [f"detour {via}"]
        else:
            texts = [
                f"{source} – {target} {via}",
                f"detour {via}",
                f"detour via {len(relays)} relays",
            ]
        for text in texts:
            if label := space.pill(text, self.spots, style="detour", reach=_LABEL_REACH):
                return label
        return None


def lay_detours(evidence: Evidence, layout: Layout, selected: str) -> list[Detour]:
    """Lay the longest paths through relays, or those of the selected machine or link."""
    paths = _selected_paths(selected, evidence) or _all_paths(evidence)
    # Peers try relays towards a stopped node too, until they have declared it dead.
    down = {name for name, state in layout.inventory.states.items() if state.is_down}
    paths = [names for names in paths if down.isdisjoint((names[0], names[-1]))]
    laid_hops: set[frozenset[str]] = set()
    detours = []
    for names in _longest(paths):
        if detour := _lay(names, evidence, layout, laid_hops):
            detours.append(detour)
    return detours


def _selected_paths(selected: str, evidence: Evidence) -> list[Path]:
    """Return the paths from a selected machine, or those between the ends of a selected link."""
    kind, *names = selected.split("/")
    if kind not in ("machine", "link"):
        return []
    if len(names) == 2:
        one, other = names
        return _follow([(one, other), (other, one)], evidence)
    ends = []
    for name in names:
        if name in evidence.nodes:
            ends += [(name, peer) for peer in evidence.nodes[name]["detours"]]
    return _follow(ends, evidence)


def _all_paths(evidence: Evidence) -> list[Path]:
    """Return the paths around existing links that are not the last part of another path."""
    ends = set()
    continuations = set()
    for name, node in evidence.nodes.items():
        for peer, relay in node["detours"].items():
            if evidence.topology.has_two_way_link(name, peer):
                ends.add((name, peer))
                continuations.add((relay, peer))
    return _follow(ends - continuations, evidence)


def _follow(ends: Iterable[tuple[str, str]], evidence: Evidence) -> list[Path]:
    """Return the path between each pair of ends, from the end whose name comes first."""
    paths = []
    for source, target in ends:
        relays = relays_between(evidence, source, target)
        if not relays:
            continue
        if in_natural_order((source, target))[0] == source:
            paths.append((source, *relays, target))
        else:
            paths.append((target, *reversed(relays), source))
    return paths


def _longest(paths: Iterable[Path]) -> list[Path]:
    """Return the longest paths, except those whose hops all belong to the earlier ones."""
    chosen = []
    covered_hops: set[frozenset[str]] = set()
    for names in sorted(set(paths), key=lambda names: (-len(names), names)):
        hops = set(map(frozenset, pairwise(names)))
        if not hops <= covered_hops:
            chosen.append(names)
            covered_hops |= hops
        if len(chosen) == MAX_DETOURS:
            break
    return chosen


def _lay(
    names: Path, evidence: Evidence, layout: Layout, laid_hops: set[frozenset[str]]
) -> Detour | None:
    """Lay the hops of a path that are not in ``laid_hops`` yet, and add them to it."""
    # The card of a group can stand for several consecutive machines.
    cards = [card for card, _repeats in groupby(map(layout.card, names))]
    if len(cards) < 3 or not all(cards):
        return None
    source, *relays, target = cards
    relay_boxes = [layout.boxes[card] for card in relays]
    # The outlines of the relays join the hops.
    shapes = [rect(box, "relay", radius=9) for box in dict.fromkeys(relay_boxes)]
    # The first hop is laid backward, so that both ends of the path get an arrowhead.
    for start, end in ((relays[0], source), *pairwise(cards[1:])):
        hop = frozenset((start, end))
        if hop in laid_hops:
            continue
        corners = layout.connect(start, end)
        if not corners:
            continue
        laid_hops.add(hop)
        data = rounded(corners)
        shapes += path(data, "casing"), path(data, "leg")
        if end in (source, target):
            shapes.append(arrowhead(before=corners[-2], tip=corners[-1]))
    through = " → ".join(names[1:-1])
    text = f"{names[0]} and {names[-1]} communicate through {through}"
    title = element("title", with_reason(text, evidence, names[0], names[-1]))
    lines = element("g", title, *shapes, class_="detour")
    return Detour(lines, names, _label_spots(relay_boxes))


def _label_spots(relays: Sequence[Box]) -> list[Point]:
    """Return the places above and below each relay, starting with the middle one."""
    middle = relays[(len(relays) - 1) // 2]
    spots: list[Point] = []
    for box in (middle, *relays):
        spots += (box.cx, box.y - _LABEL_OFFSET), (box.cx, box.bottom + _LABEL_OFFSET)
    return spots
