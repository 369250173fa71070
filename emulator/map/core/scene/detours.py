"""Draws the paths on which relays carry pods' packets around broken links."""

from __future__ import annotations

from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.diagnosis.core.obstacle import in_natural_order
from podwire.emulator.diagnosis.core.routing.detours import in_order, relays_between
from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.geometry import rounded
from podwire.emulator.map.core.scene.shapes import arrowhead, path, rect

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.scene.space import Space

# The names of a path's source, its relays and its target.
Path = tuple[str, ...]

# More paths than this cannot be told apart; selecting a machine or a link shows its own.
MAX_DETOURS: Final = 3
# How far a label may be from its relay.
_LABEL_REACH: Final = 80


class Detour(NamedTuple):
    """The lines of one path, its names, and the places for its label."""

    lines: Element
    names: Path
    spots: list[Point]

    def label(self, space: Space) -> Element | None:
        """Return the label that names the relays, or a shorter one if it has no room."""
        relays = self.names[1:-1]
        texts = [f"detour via {in_order(relays)}"]
        if relays[1:]:
            texts = [f"{self.names[0]} – {self.names[-1]} via {in_order(relays)}", *texts]
            texts.append(f"detour via {len(relays)} relays")
        labels = (space.pill(text, self.spots, "detour", _LABEL_REACH) for text in texts)
        return next(filter(None, labels), None)


def lay_detours(evidence: Evidence, layout: Layout, selected: str) -> list[Detour]:
    """Lay the longest paths through relays, or those of the selected machine or link."""
    kind, *names = selected.split("/")
    paths = _paths_of(names, evidence) if kind in ("machine", "link") else []
    laid: set[frozenset[str]] = set()
    found = (_lay(each, layout, laid) for each in _longest(paths or _all_paths(evidence)))
    return [each for each in found if each]


def _paths_of(names: Sequence[str], evidence: Evidence) -> list[Path]:
    """Return the paths from one machine, or those between two."""
    if len(names) == 2:
        ends = [(names[0], names[1]), (names[1], names[0])]
    else:
        known = (name for name in names if name in evidence.nodes)
        ends = [(name, peer) for name in known for peer in evidence.nodes[name]["detours"]]
    return _follow(ends, evidence)


def _all_paths(evidence: Evidence) -> list[Path]:
    """Return the paths that are not the last part of another path."""
    nodes = evidence.nodes
    relayed = {(relay, peer) for node in nodes.values() for peer, relay in node["detours"].items()}
    ends = ((name, peer) for name, node in nodes.items() for peer in node["detours"])
    return _follow([each for each in ends if each not in relayed], evidence)


def _follow(ends: Sequence[tuple[str, str]], evidence: Evidence) -> list[Path]:
    """Return the path between each pair of ends, from the end whose name comes first."""
    paths = []
    for source, target in ends:
        if relays := relays_between(evidence, source, target):
            names = (source, *relays, target)
            paths.append(names if in_natural_order((source, target))[0] == source else names[::-1])
    return paths


def _longest(paths: Sequence[Path]) -> Iterator[Path]:
    """Yield the longest paths, except those whose hops all belong to the earlier ones."""
    covered: set[frozenset[str]] = set()
    count = 0
    for names in sorted(set(paths), key=lambda each: (-len(each), each)):
        hops = set(map(frozenset, pairwise(names)))
        if not hops <= covered:
            yield names
            covered |= hops
            count += 1
        if count == MAX_DETOURS:
            return


def _lay(names: Path, layout: Layout, laid: set[frozenset[str]]) -> Detour | None:
    """Lay the legs of a path that are not ``laid`` yet; one card can stand for many machines."""
    cards = [card for card, _ in groupby(map(layout.card, names))]
    if len(cards) < 3 or not all(cards):
        return None
    relays = [layout.boxes[card] for card in cards[1:-1]]
    # The outlines of the relays join the legs, and arrowheads mark the two ends.
    parts = [rect(box, "relay", 9) for box in dict.fromkeys(relays)]
    for start, end in ((cards[1], cards[0]), *pairwise(cards[1:])):
        hop = frozenset((start, end))
        if hop not in laid and (leg := layout.connect(start, end)):
            laid.add(hop)
            parts += path(rounded(leg), "casing"), path(rounded(leg), "leg")
            if end in (cards[0], cards[-1]):
                parts.append(arrowhead(*leg[-2:]))
    through = " → ".join(names[1:-1])
    title = element("title", f"{names[0]} and {names[-1]} communicate through {through}")
    middle = relays[(len(relays) - 1) // 2]
    spots = [(box.cx, y) for box in (middle, *relays) for y in (box.y - 12, box.bottom + 12)]
    return Detour(element("g", title, *parts, class_="detour"), names, spots)
