"""Attributes the broken links that routing daemons report to obstacles, or reports them alone."""

from __future__ import annotations

from dataclasses import replace
from itertools import product
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine, causing
from podwire.emulator.diagnosis.core.obstacle import Breaks, Obstacle, listed, on_node, sides
from podwire.emulator.diagnosis.core.routing import detours
from podwire.emulator.diagnosis.core.routing.links import in_link_order, link_between, summary
from podwire.emulator.host.control.node_state import LINK_PROBLEMS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.routing.links import Link

_NO_FORWARDING: Final = "no-forwarding"
_NO_TUNNEL: Final = "no-tunnel"
# The predicates of ``LINK_PROBLEMS`` for several links.
_PLURAL_PROBLEMS: Final = {
    "down": "do not pass the nodes' probes",
    "lossy": "lose many packets",
    _NO_TUNNEL: "pass probes but no tunnel packets",
}
_SHOW_SETTINGS: Final = ("sh", "-c", "iptables-save -c; ip route")


class _Report(NamedTuple):
    """The ``problem`` that ``node`` has with its link to ``peer``."""

    node: str
    peer: str
    problem: str

    @property
    def link(self) -> Link:
        return link_between(self.node, self.peer)


def reported_links(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Add the reported links to the effects of ``roots``, and yield the unexplained ones."""
    explained: dict[tuple[int, str], list[_Report]] = {}
    unexplained: dict[str, list[_Report]] = {}
    for report in _reports(evidence):
        at = next((at for at, root in enumerate(roots) if _explains(root, report)), None)
        if at is None:
            unexplained.setdefault(report.problem, []).append(report)
        elif not roots[at].is_physical:
            # The finding about a failed machine or link already says as much.
            explained.setdefault((at, report.problem), []).append(report)
    for (at, _), reports in explained.items():
        _add_to_root(roots[at], reports, evidence)
    for reports in unexplained.values():
        yield from _obstacles(reports, evidence)


def _reports(evidence: Evidence) -> Iterator[_Report]:
    """Yield the problems between running machines, except those of a qdisc: it has a finding."""
    unaffected = {
        name
        for name, node in evidence.nodes.items()
        if name not in evidence.starting
        if not any(map(earlier_releases.qdisc_loses, node["namespaces"][0]["devices"]))
    }
    for name, node in evidence.nodes.items():
        for peer, problem in node.get("link_problems", {}).items():
            if name in unaffected and peer in unaffected:
                yield _Report(name, peer, problem)


def _explains(root: Obstacle, report: _Report) -> bool:
    if root.finding.is_note or not root.separates(report.node, report.peer):
        return False
    if report.problem == _NO_FORWARDING:
        # What keeps a relay from forwarding is on that relay.
        is_local = root.finding.depth in (Depth.FIREWALL, Depth.KERNEL)
        if is_local and root.breaks is not Breaks.SERVICES:
            return report.peer in root.nodes
    if root.is_physical or root.filters_transit:
        return True
    if root.finding.kind == FindingKind.DAEMON_SLOW:
        return root.daemon not in ("kubelet", "kube-proxy")
    return bool(root.breaks & (Breaks.PODS | Breaks.ROUTES))


def _add_to_root(root: Obstacle, reports: Sequence[_Report], evidence: Evidence) -> None:
    """State that an obstacle breaks links; if all of them have a detour, pods are unaffected."""
    extent = in_link_order({link_between(*ends) for ends in product(root.nodes, root.peers)})
    is_firewall = root.finding.depth is Depth.FIREWALL
    if is_firewall and extent and all(detours.paths_around(evidence, *each) for each in extent):
        root.finding = causing(root.finding, _rerouted(extent, evidence))
        root.is_bypassed = True
        root.add_effects([f"{_problem(reports)}.", *detours.examples(evidence, extent)])
    else:
        root.add_effects([_finding(reports, evidence).cause])


def _obstacles(reports: Sequence[_Report], evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the obstacles for the reports of one problem; they share a finding."""
    finding, links = _finding(reports, evidence), _links(reports)
    problem = reports[0].problem
    breaks = Breaks.PODS if problem == _NO_TUNNEL else Breaks.PODS | Breaks.ROUTES
    if problem == _NO_FORWARDING:
        breaks = Breaks.NOTHING
    bypassed = {link: bool(detours.paths_around(evidence, *link)) for link in links}
    for is_bypassed in (False, True):
        for near, far in sides(link for link in links if bypassed[link] == is_bypassed):
            yield Obstacle(finding, breaks, near, far, is_bypassed=is_bypassed)


def _finding(reports: Sequence[_Report], evidence: Evidence) -> Finding:
    links = _links(reports)
    # The subject stays the same when the other end reports the link too.
    node, peer = links[0]
    if reports[0].problem == _NO_FORWARDING:
        node, peer = min((each.peer, each.node) for each in reports)
        so = "detours avoid it if they can"
        remedy = f"Check the relay's firewall and routes: {on_node(node, [_SHOW_SETTINGS])}"
    else:
        so = _consequence(reports[0].problem, links, evidence)
        commands = " && ".join(on_node(end, [_SHOW_SETTINGS]) for end in (node, peer))
        remedy = (
            "If the link was just repaired, wait until it is probed again; otherwise check the "
            f"firewalls and routes of both ends: {commands}"
        )
    kind, peer = FindingKind.LINK_BROKEN, "" if links[1:] else peer
    finding = about_machine(kind, Depth.SESSION, node, _problem(reports), remedy, peer, so)
    return replace(finding, effects=tuple(detours.examples(evidence, links)))


def _links(reports: Sequence[_Report]) -> list[Link]:
    return in_link_order({each.link for each in reports})


def _problem(reports: Sequence[_Report]) -> str:
    """Return what the reports of one problem say, as a sentence without a period."""
    problem, links = reports[0].problem, _links(reports)
    if problem == _NO_FORWARDING:
        relays = {each.peer for each in reports}
        verb = "does" if len(relays) == 1 else "do"
        senders = listed({each.node for each in reports})
        return f"{listed(relays)} {verb} not forward the packets of {senders}"
    if links[1:]:
        return f"{summary(links)} {_PLURAL_PROBLEMS.get(problem, f'are reported as {problem}')}"
    predicate = LINK_PROBLEMS.get(problem, f"is reported as {problem}")
    return f"The link between {links[0][0]} and {links[0][1]} {predicate}"


def _consequence(problem: str, links: Sequence[Link], evidence: Evidence) -> str:
    if any(detours.paths_around(evidence, *link) for link in links):
        return _rerouted(links, evidence)
    if problem == _NO_TUNNEL:
        return "the pods' packets are lost there, as no detour exists"
    # What drops the probes, such as a rule for their port, need not affect the pods' packets.
    return "the nodes look for a detour; none exists, and the pods' packets take the direct path"


def _rerouted(links: Sequence[Link], evidence: Evidence) -> str:
    """Describe the detours around links, at least one of which has one."""
    bypassed = [link for link in links if detours.paths_around(evidence, *link)]
    rerouted = f"the pods' packets go {detours.through(evidence, bypassed)}"
    if len(bypassed) < len(links):
        return f"{rerouted}, but {len(links) - len(bypassed)} of the links have no detour"
    return rerouted
