"""Attributes the broken links that routing daemons report to obstacles, or reports them alone.

A gossip daemon probes its links, and reports a problem of ``LINK_PROBLEMS`` for each one that
fails.  It does not know why.  Usually a known obstacle, such as a firewall, explains the report.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import product
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    about_machine,
    causing,
    with_replaced_kinds,
)
from podwire.diagnosis.core.model.groups import partition
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle, listed, on_node, sides
from podwire.diagnosis.core.routing import detours
from podwire.diagnosis.core.routing.deviations import key_of
from podwire.diagnosis.core.routing.links import in_link_order, link_between, summary
from podwire.diagnosis.core.routing.relevance import matters
from podwire.diagnosis.core.views.places import NetworkNamespace
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.node_state import LINK_PROBLEMS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.routing.links import Link

_FLAPPING: Final = "flapping"
_NO_FORWARDING: Final = "no-forwarding"
_NO_LARGE_PACKETS: Final = "no-large-packets"
_NO_TUNNEL: Final = "no-tunnel"
# The predicates of ``LINK_PROBLEMS`` for several links.
_PLURAL_PROBLEMS: Final = {
    "down": "do not pass the nodes' probes",
    "lossy": "lose many packets",
    _FLAPPING: "have failed repeatedly",
    _NO_TUNNEL: "pass probes but no tunnel packets",
    _NO_LARGE_PACKETS: "drop full-sized packets (MTU black holes)",
}
# Any other problem breaks both the traffic of pods and the exchange of routes.
_BREAKS: Final = {
    _NO_TUNNEL: Breaks.PODS,
    _NO_FORWARDING: Breaks.NOTHING,
    _NO_LARGE_PACKETS: Breaks.NOTHING,
}
_SHOW_SETTINGS: Final = ("sh", "-c", "iptables-save -c; ip route")


class _Report(NamedTuple):
    """The ``problem`` that ``node`` has with its link to ``peer``."""

    node: str
    peer: str
    problem: str


def reported_links(evidence: Evidence, roots: Sequence[Obstacle]) -> list[Obstacle]:
    """Add the reported links to the effects of ``roots``, and return the unexplained ones."""
    # By the index of the root and the problem.
    explained: dict[tuple[int, str], list[_Report]] = {}
    unexplained: dict[str, list[_Report]] = {}
    for report in _reports(evidence):
        index = _index_of_cause(roots, report)
        if index is None:
            unexplained.setdefault(report.problem, []).append(report)
        elif not roots[index].is_physical:
            # The finding about a failed machine or link already states that it passes no packet.
            explained.setdefault((index, report.problem), []).append(report)

    for (index, _), reports in explained.items():
        _add_to_root(roots[index], reports, evidence)
    obstacles: list[Obstacle] = []
    for reports in unexplained.values():
        obstacles += _obstacles(reports, evidence)
    return obstacles


def _reports(evidence: Evidence) -> Iterator[_Report]:
    """Yield the problems between running machines, except where a qdisc or MTU has a finding."""
    examined, with_lowered_mtu = set(), set()
    for name, node in evidence.nodes.items():
        devices = node["namespaces"][0]["devices"]
        if name not in evidence.starting and not any(each["qdisc_loses"] for each in devices):
            examined.add(name)
        machine = NetworkNamespace(name, node["namespaces"][0], version=evidence.version)
        deviations = machine.state["deviations"]
        if any(key_of(each) == "mtu" and matters(machine, each, evidence) for each in deviations):
            with_lowered_mtu.add(name)

    for name, node in evidence.nodes.items():
        for peer, problem in node["link_problems"].items():
            has_finding = problem == _NO_LARGE_PACKETS and with_lowered_mtu & {name, peer}
            if name in examined and peer in examined and not has_finding:
                yield _Report(name, peer, problem)


def _index_of_cause(roots: Sequence[Obstacle], report: _Report) -> int | None:
    """Return the index of the first obstacle that explains a report, or None."""
    for index, root in enumerate(roots):
        if _explains(root, report):
            return index
    return None


def _explains(root: Obstacle, report: _Report) -> bool:
    """Return whether an obstacle can be why a daemon reports a link."""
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
        # A slow routing daemon responds too late to probes.
        return root.daemon not in ("kubelet", "kube-proxy")
    return bool(root.breaks & (Breaks.PODS | Breaks.ROUTES))


def _add_to_root(root: Obstacle, reports: Sequence[_Report], evidence: Evidence) -> None:
    """State that an obstacle breaks links; a firewall is bypassed if all of them have a detour."""
    root.finding = with_replaced_kinds(root.finding, FindingKind.LINK_BROKEN)
    if root.finding.depth is Depth.FIREWALL:
        blocked = in_link_order({link_between(*ends) for ends in product(root.nodes, root.peers)})
        if blocked and all(detours.paths_around(evidence, *link) for link in blocked):
            root.finding = causing(root.finding, _describe_detours(blocked, evidence))
            root.is_bypassed = True
            root.add_effects([f"{_problem(reports)}.", *detours.examples(evidence, blocked)])
            return
    root.add_effects([_finding(reports, evidence).cause])


def _obstacles(reports: Sequence[_Report], evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the obstacles for the reports of one problem; they share a finding."""
    finding = _finding(reports, evidence)
    breaks = _BREAKS.get(reports[0].problem, Breaks.PODS | Breaks.ROUTES)
    bypassed, in_use = partition(
        _links(reports), lambda link: detours.paths_around(evidence, *link)
    )
    for near, far in sides(in_use):
        yield Obstacle(finding, breaks, near, far)
    for near, far in sides(bypassed):
        yield Obstacle(finding, breaks, near, far, is_bypassed=True)


def _finding(reports: Sequence[_Report], evidence: Evidence) -> Finding:
    """Return the finding for the reports of one problem."""
    links = _links(reports)
    # Such a link works at the moment: during an outage, it is reported as down.
    is_flapping = reports[0].problem == _FLAPPING
    if reports[0].problem == _NO_FORWARDING:
        # The subject is the relay, and not the node that reports it.
        node, peer = min((report.peer, report.node) for report in reports)
        consequence = "detours avoid it if they can"
        remedy = Remedy("Check the relay's firewall and routes", on_node(node, [_SHOW_SETTINGS]))
    else:
        # The subject stays the same when the other end reports the link too.
        node, peer = links[0]
        consequence = _consequence(reports[0].problem, links, evidence)
        condition = "has passed its hold-down (flapHoldDown)" if is_flapping else "is probed again"
        remedy = Remedy(
            f"If the link was just repaired, wait until it {condition}; otherwise check the "
            "firewalls and routes of both ends",
            *(on_node(end, [_SHOW_SETTINGS]) for end in (node, peer)),
        )

    finding = about_machine(
        FindingKind.LINK_BROKEN,
        Depth.SESSION,
        node,
        problem=_problem(reports),
        so=consequence,
        remedy=remedy,
        peer=peer if len(links) == 1 else "",
    )
    return replace(finding, effects=tuple(detours.examples(evidence, links)), is_note=is_flapping)


def _links(reports: Sequence[_Report]) -> list[Link]:
    """Return each reported link once, in order."""
    return in_link_order({link_between(report.node, report.peer) for report in reports})


def _problem(reports: Sequence[_Report]) -> str:
    """Return what the reports of one problem state, as a sentence without a period."""
    problem = reports[0].problem
    if problem == _NO_FORWARDING:
        relays = {report.peer for report in reports}
        senders = {report.node for report in reports}
        verb = "does" if len(relays) == 1 else "do"
        return f"{listed(relays)} {verb} not forward the packets of {listed(senders)}"

    links = _links(reports)
    if len(links) > 1:
        predicate = _PLURAL_PROBLEMS.get(problem, f"are reported as {problem}")
        return f"{summary(links)} {predicate}"
    one, other = links[0]
    predicate = LINK_PROBLEMS.get(problem, f"is reported as {problem}")
    return f"The link between {one} and {other} {predicate}"


def _consequence(problem: str, links: Sequence[Link], evidence: Evidence) -> str:
    """Return a clause on what happens to the traffic of pods on broken links."""
    if any(detours.paths_around(evidence, *link) for link in links):
        return _describe_detours(links, evidence)
    if problem == _NO_TUNNEL:
        return "the pods' packets are lost there, as no detour exists"
    if problem == _NO_LARGE_PACKETS:
        return "large transfers hang, as no detour exists"
    # What drops the probes, such as a rule for their port, need not affect the pods' packets.
    return "the nodes look for a detour; none exists, and the pods' packets take the direct path"


def _describe_detours(links: Sequence[Link], evidence: Evidence) -> str:
    """Return a clause on the detours around links, at least one of which has one."""
    bypassed = [link for link in links if detours.paths_around(evidence, *link)]
    clause = f"the pods' packets go {detours.through(evidence, bypassed)}"
    if len(bypassed) < len(links):
        clause += f", but {len(links) - len(bypassed)} of the links have no detour"
    return clause
