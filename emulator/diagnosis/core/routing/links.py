"""Finds the links between machines that are cut or impaired, and the detours around them."""

from __future__ import annotations

from dataclasses import replace
from itertools import product
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text import phrases
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import (
    MAX_NAMES,
    Breaks,
    Obstacle,
    heal_all,
    in_natural_order,
    listed,
    sides,
)
from podwire.emulator.diagnosis.core.routing import detours
from podwire.emulator.net.faults import MACHINE, Impairment, LinkFault, impairments, machine_links
from podwire.emulator.net.faults import machine as endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterable, Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding

# The two ends of a link, in natural order.
Link = tuple[str, str]
# A source and a target.
Direction = tuple[str, str]
_Sides = tuple[frozenset[str], frozenset[str]]

# Links with the same fault that need more findings than this get a single summary.
MAX_FINDINGS: Final = 3


def link_between(one: str, other: str) -> Link:
    """Return the same value for both directions of a link."""
    first, second = in_natural_order((one, other))
    return first, second


def in_link_order(links: Iterable[Link]) -> list[Link]:
    """Sort links by their ends, node-2 before node-10."""
    return sorted(links, key=lambda link: [(len(name), name) for name in link])


def summary(links: Collection[Link], one_way: Container[Direction] = ()) -> str:
    """Return a phrase that counts the links and names the first ones."""
    named = [_name(link, one_way) for link in in_link_order(links)]
    return f"{len(links)} links ({phrases.listed(named, MAX_NAMES)})"


def _name(link: Link, one_way: Container[Direction]) -> str:
    direction = _direction(link, one_way)
    return "only from {} to {}".format(*direction) if direction else " – ".join(link)


def _direction(link: Link, one_way: Container[Direction]) -> Direction | None:
    """Return the direction of a link that is among ``one_way``, if any."""
    return next((ends for ends in (link, link[::-1]) if ends in one_way), None)


def failed_links(evidence: Evidence, failed: frozenset[str]) -> Iterator[Obstacle]:
    """Yield the impaired links, except those to ``failed`` machines and to removed nodes."""
    groups: dict[tuple[str, bool], dict[Link, None]] = {}
    for name, node in evidence.nodes.items():
        for each in () if name in failed else node["links"]:
            links = groups.setdefault((each["effect"], each["loss"] == 100), {})
            peers = (
                peer for peer in each["peers"] if peer not in failed and _exists(evidence, peer)
            )
            links |= {link_between(name, peer): None for peer in peers}
    machines = {each.name for each in evidence.topology.machines if each.interfaces} - failed
    machines -= {each.name for each in evidence.topology.of_kind("gateway")}
    for (effect, is_cut), links in groups.items():
        bypassed = {link: None for link in links if _is_bypassed(evidence, link, is_cut=is_cut)}
        in_use = [link for link in links if link not in bypassed]
        for is_bypassed, own in ((False, in_use), (True, list(bypassed))):
            fault = _Fault(evidence, effect, is_cut=is_cut, is_bypassed=is_bypassed)
            yield from fault.obstacles(own, machines)


def _exists(evidence: Evidence, name: str) -> bool:
    """Return whether a machine is in the cluster; a node can still know one that was removed."""
    known = evidence.topology.by_name
    return not known or name in known or name in evidence.nodes or bool(evidence.get("Node", name))


def _is_bypassed(evidence: Evidence, link: Link, *, is_cut: bool) -> bool:
    """Return whether a link has a detour, and if it is cut, one for each direction that is."""
    direct = [ends for ends in (link, link[::-1]) if not detours.relays_between(evidence, *ends)]
    if len(direct) != 1:
        return not direct
    ((source, target),) = direct
    return not (is_cut and _is_cut(evidence, frozenset([source]), frozenset([target])))


class _Fault:
    """Describes links that have the same ``effect``, and either all have a detour or none."""

    def __init__(self, evidence: Evidence, effect: str, *, is_cut: bool, is_bypassed: bool) -> None:
        self._evidence = evidence
        self._effect = effect
        self._is_cut = is_cut
        self._is_bypassed = is_bypassed
        self._plural_effect = "are cut" if is_cut else f"are impaired: each {effect}"
        self._one_way = evidence.derived(_one_way_cuts) if is_cut else set()
        self._kind = FindingKind.LINK_CUT if is_cut else FindingKind.LINK_IMPAIRED

    def obstacles(self, links: Sequence[Link], machines: set[str]) -> Iterator[Obstacle]:
        """Yield an obstacle for each pair of sides; many of them share one finding."""
        directions = {link: _direction(link, self._one_way) for link in links}
        pairs = list(sides(link for link in links if directions[link] is None))
        pairs += _directed_sides(filter(None, directions.values()))
        shared = self._summarized(links) if len(pairs) > MAX_FINDINGS else None
        breaks = Breaks.EVERYTHING if self._is_cut else Breaks.NOTHING
        for near, far in pairs:
            finding = shared or self._between(near, far, machines)
            yield Obstacle(finding, breaks, near, far, is_bypassed=self._is_bypassed)

    def _between(self, near: frozenset[str], far: frozenset[str], machines: set[str]) -> Finding:
        evidence = self._evidence
        is_isolated = len(far) > 1 and machines <= near | far
        others = "all other machines" if is_isolated else listed(far, "machines")
        own = listed(near, "machines")
        if len(near) == 1 and (is_isolated or len(far) == 1):
            cause = f"The link between {own} and {others} {self._effect}"
        else:
            cause = f"The links that connect {own} with {others} {self._plural_effect}"
        links, so = in_link_order(product(near, far)), ""
        is_one_way = links[0] in self._one_way
        direction = f"from {own} to {listed(far, 'machines')}"
        if self._is_bypassed:
            cause += f" only in the direction {direction}" if is_one_way else ""
            so = f"their pods' packets go {detours.through(evidence, links)}"
        elif is_one_way:
            cause, so = f"{cause} in one direction", f"no packet passes {direction}"
        elif self._is_cut:
            so = "no packet passes between them"
        remedy, peer = _heal(evidence, near, far), min(far) if len(far) == 1 else ""
        finding = about_machine(self._kind, Depth.LINK, min(near), cause, remedy, peer, so)
        return self._with_examples(finding, links)

    def _summarized(self, links: Sequence[Link]) -> Finding:
        cause, so = f"{summary(links, self._one_way)} {self._plural_effect}", ""
        if self._is_bypassed:
            so = f"the pods' packets go {detours.through(self._evidence, links)}"
        elif any(_direction(link, self._one_way) for link in links):
            so = "no packet passes in the directions that are cut"
        elif self._is_cut:
            so = "no packet passes between their ends"
        remedy = f"Restore the links; this command ends all injected faults: {suggest('heal')}"
        finding = about_machine(self._kind, Depth.LINK, links[0][0], cause, remedy, so=so)
        return self._with_examples(finding, links)

    def _with_examples(self, finding: Finding, links: Sequence[Link]) -> Finding:
        if not self._is_bypassed:
            return finding
        return replace(finding, effects=tuple(detours.examples(self._evidence, links)))


def _faults(
    evidence: Evidence, sources: frozenset[str], targets: frozenset[str]
) -> Iterator[tuple[LinkFault, Impairment]]:
    """Yield the faults that apply in one direction, with each impairment."""
    for active, source, target in product(evidence.topology.faults, sources, targets):
        if isinstance(fault := active.fault, LinkFault):
            yield from (
                (fault, e) for e in impairments([fault], endpoint(source), endpoint(target))
            )


def _is_cut(evidence: Evidence, sources: frozenset[str], targets: frozenset[str]) -> bool:
    return any(each.loss == 100 for _, each in _faults(evidence, sources, targets))


def _heal(evidence: Evidence, near: frozenset[str], far: frozenset[str]) -> str:
    """Return the remedy for a link, which spares other faults if only one can be responsible."""
    faults = [each for each, _ in (*_faults(evidence, near, far), *_faults(evidence, far, near))]
    if len({*map(id, faults)}) != 1 or any(each.kind != MACHINE for each in faults[0].targets):
        return heal_all()
    ends = (",".join(each.name for each in side) for side in (faults[0].near, faults[0].far))
    return f"Restore the link: {suggest('heal', *filter(None, ends))}"


def _one_way_cuts(evidence: Evidence) -> set[Direction]:
    """Return the directions that are cut while the opposite one is not."""
    names = {*evidence.topology.by_name, *evidence.nodes}
    cut: set[Direction] = set()
    for fault in machine_links(each.fault for each in evidence.topology.faults):
        if fault.impairment.loss == 100:
            near = {each.name for each in fault.near}
            far = {each.name for each in fault.far} or names - near
            cut.update(product(near, far), () if fault.one_way else product(far, near))
    return {(source, target) for source, target in cut if (target, source) not in cut}


def _directed_sides(directions: Iterable[Direction]) -> list[_Sides]:
    """Group the sources that have the same targets."""
    targets: dict[str, set[str]] = {}
    for source, target in directions:
        targets.setdefault(source, set()).add(target)
    sources: dict[frozenset[str], set[str]] = {}
    for source, own in targets.items():
        sources.setdefault(frozenset(own), set()).add(source)
    return [(frozenset(near), far) for far, near in sources.items()]
