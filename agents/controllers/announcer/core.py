"""Decides which nodes announce a LoadBalancer Service, by MetalLB's rules.

In layer 2 mode, the condition that this module writes appoints the node, which is the same for both
addresses of a dual-stack Service; nodes that the speakers report as failed are passed over.  For
BGP it only reports what each node's speaker decides from the same objects, and which sessions it
has reported.
"""

from __future__ import annotations

import hashlib
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.kube.apimachinery.objects import condition_of, is_true, name_of
from podwire.emulator.kube.client.announcements import (
    ANNOUNCED,
    ANNOUNCEMENT,
    SEE_DIAGNOSE,
    Announcement,
    announcing_node,
    established_peers,
)
from podwire.emulator.kube.client.meta import (
    annotations_of,
    format_time,
    labels_of,
    node_ips,
    object_reference,
)
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.metallb import advertising, roster
from podwire.emulator.kube.metallb.advertising import EXCLUDED
from podwire.emulator.net.addr import address_or_none, format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.installation import Installation
    from podwire.emulator.kube.metallb.model import Config, L2Advertisement, Labels
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.topology import Interface, Topology

ASSIGNED: Final = "nodeAssigned"
FAILED: Final = "announceFailed"
# Reasons of the condition.
SUCCESS: Final = "NodeAssigned"
NO_SESSIONS: Final = "NoSession"
# Parts of the condition's message.
_BY_BGP: Final = 'protocol "bgp"'
_NO_SESSION: Final = "no selected node has an established BGP session"
_NO_ROUTE: Final = "no node announces a route"
# The most BGP speakers that the condition names.
MAX_NAMED: Final = 8


class Candidate(NamedTuple):
    """A Node that can announce addresses; ``peers`` have an established session with it.

    ``failed`` are the nodes that its speaker considers failed, if it ``has_report``.
    """

    labels: Labels
    address: int | None = None
    peers: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    has_speaker: bool = True
    is_ready: bool = True
    has_report: bool = False


class Cluster(NamedTuple):
    """``has_routers`` is True if the speakers peer with their routers without a BGPPeer.

    If the pod network does so instead, it announces the ``ranges`` of its ``ranges_setting``.
    """

    config: Config
    candidates: Mapping[str, Candidate]
    topology: Topology | None = None
    has_routers: bool = False
    ranges: tuple[Prefix, ...] = ()
    ranges_setting: str = ""


class ProtocolStatus(NamedTuple):
    """The result for one protocol, as a part of the condition; ``warning`` is for an Event.

    ``facts`` has what programs need to know of the ``message``.
    """

    message: str
    reason: str = "NoNodes"
    ranking: roster.Ranking | None = None
    warning: str = ""
    facts: Announcement = Announcement()


def candidate_of(node: Object, installation: Installation | None = None) -> Candidate | None:
    """Return the facts of a Node that announcements depend on; None if it cannot announce."""
    speakers = {} if installation is None else installation.speakers
    if not advertising.is_eligible(node, ignores_exclusion=speakers.get(name_of(node), False)):
        return None
    address = address_or_none(next(iter(node_ips(node)), ""))
    has_speaker = installation is None or name_of(node) in speakers
    return Candidate(
        labels_of(node),
        address,
        established_peers(node),
        roster.failed_speakers(node),
        has_speaker,
        is_ready=is_true(node, "Ready"),
        has_report=roster.has_report(node),
    )


def live_candidates(
    candidates: Mapping[str, Candidate], members: Collection[str]
) -> dict[str, Candidate]:
    """Return the Ready candidates, and the other ``members`` of memberlist that have not failed.

    Only Ready nodes are believed, because the report of a dead one is stale.  If none of them
    reports, as when memberlist is disabled, readiness is the only evidence.
    """
    ready = [each for each in candidates.values() if each.is_ready and each.has_speaker]
    accused = {name for each in ready for name in each.failed}
    relies_on_readiness = bool(ready) and not any(each.has_report for each in ready)
    live = {}
    for name, each in candidates.items():
        if each.is_ready:
            live[name] = each
        elif name in members and name not in accused and not relies_on_readiness:
            live[name] = each._replace(failed=())
    return live


def rank(scores: Mapping[str, int], address: str) -> list[str]:
    """Order nodes by their preference, and then by the SHA-256 of ``NODE#ADDRESS``."""
    hashes = {node: hashlib.sha256(f"{node}#{address}".encode()).digest() for node in scores}
    return sorted(scores, key=lambda node: (-scores[node], hashes[node]))[: roster.MAX_RANKED]


def ranking_of(service: Object, slices: Iterable[Object], cluster: Cluster) -> roster.Ranking:
    """Return the candidates for a Service's layer 2 address."""
    verdicts = decide(service, advertising.serving_nodes(slices), cluster)
    return next((each.ranking for each in verdicts if each.ranking), {})


def plan_announcement(
    service: Object, slices: Iterable[Object], cluster: Cluster, now: float
) -> Plan:
    """Update a Service's condition and annotation, and report a new layer 2 node.

    BGP speakers write their own events.
    """
    current = condition_of(service, ANNOUNCED)
    conditions = (service.get("status") or {}).get("conditions") or ()
    others = [each for each in conditions if each is not current]
    verdicts = decide(service, advertising.serving_nodes(slices), cluster)
    if not verdicts:
        return Plan((_patch(service, others, annotation=None),)) if current else Plan()
    is_announced = any(each.reason == SUCCESS for each in verdicts)
    status = "True" if is_announced else "False"
    message = "; ".join(each.message for each in verdicts)
    facts = _combined_facts(verdicts)
    annotation = facts.annotation(message)
    if current and (current["status"], current.get("message")) == (status, message):
        if annotations_of(service).get(ANNOUNCEMENT) == annotation:
            return Plan()
        # A release before 0.4.0 stored only the condition, or a user has replaced the annotations.
        return Plan((_patch(service, list(conditions), annotation=annotation),))
    condition = {
        "type": ANNOUNCED,
        "status": status,
        "reason": SUCCESS if is_announced else verdicts[0].reason,
        "message": message,
        "lastTransitionTime": format_time(now),
    }
    patch = _patch(service, [*others, condition], annotation=annotation)
    reference = object_reference(service, SERVICES)
    events = [Emit(reference, "Warning", FAILED, x.warning) for x in verdicts if x.warning]
    if facts.node not in ("", announcing_node(service)):
        events.append(Emit(reference, "Normal", ASSIGNED, _assigned_message(facts.node)))
    return Plan((patch, *events))


def _combined_facts(verdicts: Sequence[ProtocolStatus]) -> Announcement:
    """Merge the facts of all protocols; of two values for one field, the first counts."""
    fields: dict[str, Any] = {}
    for verdict in verdicts:
        for name, value in verdict.facts._asdict().items():
            if value:
                fields.setdefault(name, value)
    return Announcement(**fields)


def _assigned_message(node: str) -> str:
    """Return the message of MetalLB's event for the node that answers ARP."""
    return f'announcing from node "{node}" with protocol "layer2"'


def decide(service: Object, serving: Set[str], cluster: Cluster) -> list[ProtocolStatus]:
    """Return a verdict for each protocol; none for a Service without an address of ours."""
    config = cluster.config
    if (found := advertising.pool_address(config, service)) is None:
        return []
    pool, ip = found
    l2 = advertising.applying(config.l2, pool, service)
    bgp = advertising.applying(config.bgp, pool, service)
    routed = next((each for each in cluster.ranges if ip in each), None)
    if not (l2 or bgp or routed):
        text = f"no L2Advertisement or BGPAdvertisement selects this Service of pool {pool.name}"
        return [ProtocolStatus(text, reason="NoAdvertisement")]
    silence = _no_answer(ip) if l2 else "no node forwards the traffic" if routed else _NO_ROUTE
    if not serving:
        return [
            ProtocolStatus(f"{silence}: the Service has no ready endpoint", reason="NoEndpoints")
        ]
    nodes = {
        name: each
        for name, each in cluster.candidates.items()
        if advertising.is_served_at(service, serving, name)
    }
    is_local = service["spec"].get("externalTrafficPolicy") == "Local"
    every = "every node with a ready endpoint" if is_local else "every node"
    if not nodes:
        return [ProtocolStatus(f"{silence}: {every} is not ready or labeled {EXCLUDED}")]
    links = _Links(cluster.topology, ip)
    in_layer_2 = partial(_in_layer_2, l2, ip, links, every)
    verdicts = [_among_speakers(in_layer_2, nodes, _no_answer(ip))] if l2 else []
    if routed:
        text = f"the pod network is configured to announce {routed} with {_BY_BGP}"
        return [*verdicts, ProtocolStatus(text, SUCCESS, facts=Announcement(uses_bgp=True))]
    if missing := [name for each in bgp for name in advertising.missing_aliases(config, each)]:
        text = f"a BGPAdvertisement waits for a Community that defines {missing[0]!r}"
        verdicts.append(
            ProtocolStatus(text, reason="NoCommunity", facts=Announcement(uses_bgp=True))
        )
        if all(advertising.missing_aliases(config, each) for each in bgp):
            return verdicts
    if bgp:
        by_bgp = partial(_by_bgp, service, serving, cluster)
        verdicts.append(_among_speakers(by_bgp, nodes, _NO_ROUTE))
    return verdicts


def _among_speakers(
    evaluate: Callable[[Mapping[str, Candidate]], ProtocolStatus],
    nodes: Mapping[str, Candidate],
    silence: str,
) -> ProtocolStatus:
    """Decide among the nodes with a speaker; if none will do, name those that only lack one."""
    usable = (SUCCESS, NO_SESSIONS)
    running = {name: each for name, each in nodes.items() if each.has_speaker}
    if (verdict := evaluate(running)).reason in usable or len(running) == len(nodes):
        return verdict
    lacking = [
        x for x in sorted(nodes) if x not in running and evaluate({x: nodes[x]}).reason in usable
    ]
    if not lacking:
        return evaluate(nodes)
    text = f"{silence}: no speaker pod runs on {abridged(lacking, MAX_NAMED)}"
    return ProtocolStatus(text, "NoSpeaker", facts=Announcement(missing_speakers=text))


def _no_answer(ip: int) -> str:
    return f"no node answers {'ARP' if ip_version(ip) == 4 else 'NDP'}"


def _in_layer_2(
    advertisements: Sequence[L2Advertisement],
    ip: int,
    links: _Links,
    every: str,
    nodes: Mapping[str, Candidate],
) -> ProtocolStatus:
    """Elect one of the most preferred nodes that have a selected interface on the right link."""
    scores: dict[str, int] = {}
    limits: dict[str, list[str]] = {}
    selected = []
    for name, (labels, address, *_) in nodes.items():
        own = [each for each in advertisements if each.scope.has_node(labels)]
        usable = links.usable(address)
        selected += [name] if own and usable else []
        if all(each.interfaces for each in own):
            usable = limits[name] = [x for x in usable if any(x in each.interfaces for each in own)]
        if usable:
            preferences = (pair for each in own for pair in each.preferences)
            scores[name] = sum(weight for weight, wanted in preferences if wanted.matches(labels))
    if not scores:
        where = f" on the link {links.segment}" if links.segment else ""
        why = f"{every} is unselected or not ready, or has no selected interface{where}"
        return ProtocolStatus(
            f"{_no_answer(ip)}: {why}", warning=_no_interface(selected, format_ip(ip))
        )
    ranking = {name: limits.get(name, []) for name in rank(scores, format_ip(ip))}
    node, *rivals = roster.owners({name: nodes[name].failed for name in ranking})
    facts = Announcement(
        node=node,
        interfaces=tuple(ranking[node]),
        rivals=abridged(rivals, MAX_NAMED) if rivals else "",
    )
    return ProtocolStatus(_layer_2_message(facts), SUCCESS, ranking, facts=facts)


def _layer_2_message(facts: Announcement) -> str:
    """Return the part of the condition that names the node which answers ARP."""
    text = _assigned_message(facts.node)
    if facts.interfaces:
        text += f" on {','.join(facts.interfaces)}"
    if facts.rivals:
        text += "; the speakers have lost contact, so the address is also announced from "
        text += facts.rivals
    return text


def _no_interface(nodes: Sequence[str], address: str) -> str:
    """Return MetalLB's warning for nodes that lack the selected interfaces, if there are any."""
    if not nodes:
        return ""
    return (
        f'the interfaces specified by LB IP "{address}" doesn\'t exist in assigned node '
        f'"{rank(dict.fromkeys(nodes, 0), address)[0]}" with protocol "layer2"'
    )


class _Links:
    """Finds the interfaces on which nodes can receive ARP requests for an address."""

    def __init__(self, topology: Topology | None, ip: int) -> None:
        machines = [] if topology is None else [x for x in topology.machines if x.kind == "node"]
        self._by_address = {own: each.interfaces for each in machines for own in each.addresses}
        self._nics = [nic for each in machines for nic in each.interfaces]
        is_routed = topology is not None and topology.is_routed
        # The link whose subnet contains the address; any link will do if there is none.
        self.segment = next((x.segment for x in self._nics if is_routed and _covers(x, ip)), "")

    def usable(self, address: int | None) -> list[str]:
        """Return the names of these interfaces of the node with an address."""
        if not self._nics:
            return ["eth0"]
        # A node that was added later is attached like the others in its subnet.
        nics = self._by_address.get(address or 0) or [
            next((nic for nic in self._nics if _covers(nic, address)), self._nics[0])
        ]
        return [nic.name for nic in nics if self.segment in ("", nic.segment)]


def _covers(nic: Interface, ip: int | None) -> bool:
    return any(ip in address.subnet for address in nic.addresses)


def _by_bgp(
    service: Object, serving: Set[str], cluster: Cluster, nodes: Mapping[str, Candidate]
) -> ProtocolStatus:
    config, speakers, has_routes, has_peers = cluster.config, [], False, False
    for name, (labels, _, established, *_) in sorted(nodes.items()):
        routes = advertising.routes_of(config, service, serving, name, labels)
        peers = advertising.peers_of(config, labels)
        has_routes = has_routes or bool(routes)
        if any(
            (cluster.has_routers and not route.peers) or any(map(route.is_for, peers))
            for route in routes
        ):
            has_peers = True
            if any(not x.peers or peer in x.peers for x in routes for peer in established):
                speakers.append(name)
    if speakers:
        names = abridged([f'"{name}"' for name in speakers], MAX_NAMED)
        text = f"announcing from nodes {names} with {_BY_BGP}"
        return ProtocolStatus(text, SUCCESS, facts=Announcement(uses_bgp=True))
    setting, advice = cluster.ranges_setting, ""
    if setting:
        advice = f"the pod network has the routers' sessions; add the pool to {setting}"
    if has_peers:
        text = f"{_NO_ROUTE}: {_NO_SESSION}; {advice or SEE_DIAGNOSE}"
        facts = Announcement(uses_bgp=True, pool_setting=setting)
        return ProtocolStatus(text, NO_SESSIONS, facts=facts)
    if has_routes and advice:
        facts = Announcement(pool_setting=setting)
        return ProtocolStatus(f"{_NO_ROUTE}: {advice}", "NoPeers", facts=facts)
    if has_routes:
        return ProtocolStatus(f"{_NO_ROUTE}: no selected node has a selected BGPPeer", "NoPeers")
    return ProtocolStatus(f"{_NO_ROUTE}: no BGPAdvertisement selects an eligible node")


def _patch(service: Object, conditions: list[Object], *, annotation: str | None) -> Patch:
    """Return the update of a Service's conditions; without an ``annotation``, it removes that."""
    metadata: Object = {"resourceVersion": service["metadata"]["resourceVersion"]}
    if annotation != annotations_of(service).get(ANNOUNCEMENT):
        metadata["annotations"] = {ANNOUNCEMENT: annotation}
    body = {"metadata": metadata, "status": {"conditions": conditions or None}}
    return Patch.of(SERVICES, service, body, "status")
