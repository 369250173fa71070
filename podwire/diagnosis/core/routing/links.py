"""Finds the links between machines that are cut or impaired.

Each node reports what its NIC does to the packets that it exchanges with each peer.  One injected
fault can affect thousands of such links, so they are grouped in three steps:

1. Links with the same effect, such as "is cut", belong together.
2. Those whose traffic takes a detour are separated from those that are still in use.
3. Each group is covered with pairs of *sides* (see ``obstacle.sides``).  The links a–c, a–d, b–c
   and b–d become one obstacle between {a, b} and {c, d}.

The injected faults are read only for the direction of a cut, and for the arguments of the remedy.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine, causing
from podwire.diagnosis.core.model.groups import by_key, partition
from podwire.diagnosis.core.model.obstacle import (
    MAX_NAMES,
    Breaks,
    Obstacle,
    heal_all,
    in_natural_order,
    listed,
    natural_key,
    sides,
    sole,
)
from podwire.diagnosis.core.routing import detours
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text import phrases
from podwire.emulator.net.faults import MACHINE, Impairment, LinkFault, impairments, machine_links
from podwire.emulator.net.faults import machine as endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import NodeState

# The two ends of a link, in natural order.
Link = tuple[str, str]
# A source and a target.
Direction = tuple[str, str]
_Sides = tuple[frozenset[str], frozenset[str]]

# Links with the same fault that need more findings than this get a single summary.
MAX_FINDINGS: Final = 3
# The loss of a link that is cut, in percent.
_TOTAL_LOSS: Final = 100


def link_between(one: str, other: str) -> Link:
    """Return the same value for both directions of a link."""
    first, second = in_natural_order((one, other))
    return first, second


def in_link_order(links: Iterable[Link]) -> list[Link]:
    """Sort links by their ends, node-2 before node-10."""
    return sorted(links, key=lambda link: (natural_key(link[0]), natural_key(link[1])))


def cut_peers(node: NodeState) -> Iterator[str]:
    """Yield the machines to which a node's links are cut."""
    for link in node["links"]:
        if link["loss"] == _TOTAL_LOSS:
            yield from link["peers"]


def summary(links: Collection[Link], one_way: Container[Direction] = ()) -> str:
    """Return a phrase that counts the links and names the first ones."""
    names = []
    for link in in_link_order(links):
        if direction := _direction(link, one_way):
            source, target = direction
            names.append(f"only from {source} to {target}")
        else:
            names.append(" – ".join(link))
    return f"{len(links)} links ({phrases.listed(names, MAX_NAMES)})"


def _direction(link: Link, one_way: Container[Direction]) -> Direction | None:
    """Return the direction of a link that is among ``one_way``, if any."""
    one, other = link
    for direction in ((one, other), (other, one)):
        if direction in one_way:
            return direction
    return None


def failed_links(evidence: Evidence, failed: frozenset[str]) -> Iterator[Obstacle]:
    """Yield the impaired links, except those to ``failed`` machines and to removed nodes."""
    running = set()
    for machine in evidence.topology.machines:
        if machine.interfaces and machine.kind != "gateway" and machine.name not in failed:
            running.add(machine.name)

    for (effect, is_cut), links in _links_by_effect(evidence, failed).items():
        bypassed, in_use = partition(links, partial(_is_bypassed, evidence, is_cut=is_cut))
        for is_bypassed, members in ((False, in_use), (True, bypassed)):
            group = _LinkGroup(evidence, running, effect, is_cut=is_cut, is_bypassed=is_bypassed)
            yield from group.obstacles(members)


def _links_by_effect(
    evidence: Evidence, failed: frozenset[str]
) -> dict[tuple[str, bool], dict[Link, None]]:
    """Return the ordered set of links for each effect, and whether that effect is a cut."""
    groups: dict[tuple[str, bool], dict[Link, None]] = {}
    for name, node in evidence.nodes.items():
        if name in failed:
            continue
        for impaired in node["links"]:
            is_cut = impaired["loss"] == _TOTAL_LOSS
            links = groups.setdefault((impaired["effect"], is_cut), {})
            for peer in impaired["peers"]:
                if peer not in failed and _exists(evidence, peer):
                    links[link_between(name, peer)] = None
    return groups


def _exists(evidence: Evidence, name: str) -> bool:
    """Return whether a machine is in the cluster; a node can still know one that was removed."""
    known = evidence.topology.by_name
    if not known:
        return True  # Without a topology, a removal cannot be recognized.
    return name in known or name in evidence.nodes or bool(evidence.get("Node", name))


def _is_bypassed(evidence: Evidence, link: Link, *, is_cut: bool) -> bool:
    """Return whether a link has a detour, and if it is cut, one for each direction that is."""
    one, other = link
    has_forward_detour = bool(detours.relays_between(evidence, one, other))
    has_return_detour = bool(detours.relays_between(evidence, other, one))
    if has_forward_detour == has_return_detour:
        return has_forward_detour
    if not is_cut:
        return True
    # The direction that is still direct must be intact.
    source, target = (other, one) if has_forward_detour else (one, other)
    applied = _faults_from(evidence, sources=[source], targets=[target])
    return all(impairment.loss != _TOTAL_LOSS for _, impairment in applied)


class _LinkGroup:
    """Describes links that have the same ``effect``, and either all have a detour or none.

    ``running`` are the machines that have a link and have not failed.
    """

    def __init__(
        self, evidence: Evidence, running: set[str], effect: str, *, is_cut: bool, is_bypassed: bool
    ) -> None:
        self._evidence = evidence
        self._running = running
        self._effect = effect
        self._is_cut = is_cut
        self._is_bypassed = is_bypassed
        if is_cut:
            self._kind = FindingKind.LINK_CUT
            self._breaks = Breaks.EVERYTHING
            self._plural_effect = "are cut"
            self._one_way: set[Direction] = evidence.derived(_one_way_cuts)
        else:
            self._kind = FindingKind.LINK_IMPAIRED
            self._breaks = Breaks.NOTHING
            self._plural_effect = f"are impaired: each {effect}"
            self._one_way = set()

    def obstacles(self, links: Sequence[Link]) -> Iterator[Obstacle]:
        """Yield an obstacle for each pair of sides; if there are many, they share one finding."""
        two_way, one_way = [], []
        for link in links:
            if direction := _direction(link, self._one_way):
                one_way.append(direction)
            else:
                two_way.append(link)
        pairs = [*sides(two_way), *_directed_sides(one_way)]

        shared = None
        if len(pairs) > MAX_FINDINGS:
            shared = self._summary_finding(links, has_one_way=bool(one_way))
        for near, far in pairs:
            finding = shared or self._finding_between(near, far)
            yield Obstacle(finding, self._breaks, near, far, is_bypassed=self._is_bypassed)

    def _finding_between(self, near: frozenset[str], far: frozenset[str]) -> Finding:
        """Return the finding for all links between two sides; a one-way cut starts at ``near``."""
        links = in_link_order(product(near, far))
        is_one_way = links[0] in self._one_way
        direction = f"from {listed(near, 'machines')} to {listed(far, 'machines')}"

        problem = self._problem_between(near, far)
        consequence = ""
        if is_one_way and self._is_bypassed:
            problem += f" only in the direction {direction}"
        elif is_one_way:
            problem += " in one direction"
            consequence = f"no packet passes {direction}"
        elif self._is_cut:
            consequence = "no packet passes between them"

        remedy = _how_to_heal(self._evidence, near, far)
        finding = about_machine(self._kind, Depth.LINK, min(near), problem, remedy, sole(far))
        return self._with_consequence(finding, consequence, links, whose="their")

    def _problem_between(self, near: frozenset[str], far: frozenset[str]) -> str:
        is_isolated = len(far) > 1 and self._running <= near | far
        near_names = listed(near, "machines")
        far_names = "all other machines" if is_isolated else listed(far, "machines")
        if len(near) == 1 and (is_isolated or len(far) == 1):
            return f"The link between {near_names} and {far_names} {self._effect}"
        return f"The links that connect {near_names} with {far_names} {self._plural_effect}"

    def _summary_finding(self, links: Sequence[Link], *, has_one_way: bool) -> Finding:
        """Return one finding for links that no few pairs of sides cover."""
        consequence = ""
        if has_one_way:
            consequence = "no packet passes in the directions that are cut"
        elif self._is_cut:
            consequence = "no packet passes between their ends"

        first_end, _ = links[0]
        problem = f"{summary(links, self._one_way)} {self._plural_effect}"
        remedy = Remedy("Restore the links; this command ends all injected faults", suggest("heal"))
        finding = about_machine(self._kind, Depth.LINK, first_end, problem, remedy)
        return self._with_consequence(finding, consequence, links, whose="the")

    def _with_consequence(
        self, finding: Finding, direct: str, links: Sequence[Link], *, whose: str
    ) -> Finding:
        """Add the detours around the links, or else the consequence for ``direct`` traffic."""
        if not self._is_bypassed:
            return causing(finding, direct)
        path = detours.through(self._evidence, links)
        finding = causing(finding, f"{whose} pods' packets go {path}")
        return replace(finding, effects=tuple(detours.examples(self._evidence, links)))


def _directed_sides(directions: Iterable[Direction]) -> list[_Sides]:
    """Return pairs of sources and targets; sources with the same targets share a pair."""
    targets_by_source = by_key(directions)
    by_targets = by_key((frozenset(each), source) for source, each in targets_by_source.items())
    return [(frozenset(sources), targets) for targets, sources in by_targets.items()]


def _faults_from(
    evidence: Evidence, *, sources: Iterable[str], targets: Iterable[str]
) -> Iterator[tuple[LinkFault, Impairment]]:
    """Yield the injected faults that apply in one direction, with each impairment."""
    for active, source, target in product(evidence.topology.faults, sources, targets):
        if isinstance(active.fault, LinkFault):
            for impairment in impairments([active.fault], endpoint(source), endpoint(target)):
                yield active.fault, impairment


def _how_to_heal(evidence: Evidence, near: frozenset[str], far: frozenset[str]) -> str:
    """Return the remedy for a link, which spares other faults if only one can be responsible."""
    faults_by_id = {}
    for sources, targets in ((near, far), (far, near)):
        for fault, _ in _faults_from(evidence, sources=sources, targets=targets):
            faults_by_id[id(fault)] = fault
    if len(faults_by_id) != 1:
        return heal_all()
    (fault,) = faults_by_id.values()
    if any(target.kind != MACHINE for target in fault.targets):
        return heal_all()

    arguments = []
    for side in (fault.near, fault.far):
        if side:
            arguments.append(",".join(target.name for target in side))
    return Remedy("Restore the link", suggest("heal", *arguments))


def _one_way_cuts(evidence: Evidence) -> set[Direction]:
    """Return the directions that are cut while the opposite one is not."""
    all_machines = {*evidence.topology.by_name, *evidence.nodes}
    cut: set[Direction] = set()
    for fault in machine_links(active.fault for active in evidence.topology.faults):
        if fault.impairment.loss != _TOTAL_LOSS:
            continue
        near = {target.name for target in fault.near}
        far = {target.name for target in fault.far} or all_machines - near
        cut.update(product(near, far))
        if not fault.one_way:
            cut.update(product(far, near))
    return {(source, target) for source, target in cut if (target, source) not in cut}
