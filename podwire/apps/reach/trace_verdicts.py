"""Turns one trace into a verdict about the user's real cluster.

A trace shows what happened in the emulated cluster.  The real one can differ: it may know names
outside the cluster, run programs that listen on more ports, and use another network plugin.  The
verdict accounts for each of these; ``trace_influence.py`` adds the policies that are not enforced.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.apps.reach.blueprint.readiness import has_gate
from podwire.apps.reach.blueprint.target_ports import WorkloadPort
from podwire.diagnosis.core.dns.names import alias_of_address
from podwire.diagnosis.core.model.attempt import UNANSWERED
from podwire.diagnosis.core.views.objects import endpoints_of
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.packet import DropReason

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.apps.reach.core.conditions import Side
    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.report import Verdict
    from podwire.apps.reach.lab import Lab
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.trace_result import Traced
    from podwire.emulator.kube.apimachinery.objects import Object


class TraceVerdict(NamedTuple):
    """The verdict for a flow; an open one has no ``cause``."""

    verdict: Verdict
    cause: str = ""
    depends_on_plugin: bool = False
    # All that an unknown verdict depends on; see ``FlowResult._basis``.
    basis: frozenset[tuple[str, str]] = frozenset()


def unresolved(name: str) -> TraceVerdict:
    """Return the verdict for a host name that only the real cluster's DNS may know."""
    cause = f"{name} is no Service or pod that runs here; for an outside host, write its address"
    return TraceVerdict("unknown", cause)


def verdict_of(lab: Lab, traced: Traced, lost_queries: str = "") -> TraceVerdict:
    """Return the verdict for one traced attempt.

    ``lost_queries`` is the cause if the client reaches only some of the DNS pods.
    """
    attempt = traced.attempt
    service = lab.evidence.get("Service", attempt.destination.name, attempt.destination.namespace)
    targets = _targets(lab, attempt, service)
    sources = _ends_at(lab, {attempt.client.ip}, with_hosts=bool(attempt.client.pod))

    if lab.why_api_is_down and _is_for_api_server(lab, attempt):
        return TraceVerdict("blocked", lab.why_api_is_down)
    if verdict := _for_missing_name(lab, attempt, service):
        return verdict

    arrivals = [has_arrived(lab, attempt, exchange) for exchange in attempt.made_for("connect")]
    is_resolved = not (attempt.lookup and attempt.lookup.error)
    depends_on_plugin = lab.has_policies and _depends_on_plugin(lab, attempt, sources, targets)
    if lost_queries and attempt.made_for("lookup") and any(arrivals):
        return TraceVerdict("partial", lost_queries, depends_on_plugin)
    if is_resolved and arrivals and all(arrivals):
        return TraceVerdict("open", depends_on_plugin=depends_on_plugin)
    cause = lab.reworded(traced.cause or traced.outcome, attempt.client.ip)
    if is_resolved and any(arrivals):
        return TraceVerdict("partial", cause, depends_on_plugin)
    return TraceVerdict("blocked", cause, depends_on_plugin)


def _for_missing_name(lab: Lab, attempt: Attempt, service: Object | None) -> TraceVerdict | None:
    """Return the verdict if DNS denied a name that is, or leads to, one outside the cluster."""
    if attempt.lookup is None or attempt.lookup.error in ("", *UNANSWERED):
        return None
    if service and (finding := alias_of_address(service, lab.evidence)):
        return TraceVerdict("blocked", finding.cause)
    external_name = dig(service, "spec", "externalName")
    if external_name or not attempt.destination.kind:
        return unresolved(external_name or attempt.destination.host)
    return None


def _targets(lab: Lab, attempt: Attempt, service: Object | None) -> list[End]:
    """Return the ends that an attempt reached, and all others behind its Service."""
    addresses = {exchange.receiver[0] for exchange in attempt.made_for("connect")}
    if service and attempt.destination.kind == "Service":
        addresses |= {endpoint.ip for endpoint in endpoints_of(service, None, lab.evidence)}
    with_hosts = is_for_pods(attempt) and not _is_for_api_server(lab, attempt)
    return _ends_at(lab, addresses, with_hosts=with_hosts)


def _ends_at(lab: Lab, addresses: set[str], *, with_hosts: bool) -> list[End]:
    """Return the ends at some addresses; ``with_hosts`` includes pods on the host network."""
    ends = []
    for address in sorted(filter(None, addresses)):
        for end in lab.by_address[parse_ip(address)]:
            if with_hosts or not end.is_host:
                ends.append(end)
    return ends


def is_for_pods(attempt: Attempt) -> bool:
    """Return whether the destination is an object with pods, and not a node or a bare address."""
    return attempt.destination.kind not in ("", "Node")


def _is_for_api_server(lab: Lab, attempt: Attempt) -> bool:
    server = lab.blueprint.cluster["controlPlane"]
    connects = attempt.made_for("connect")
    return any(exchange.receiver == (server["ip"], server["port"]) for exchange in connects)


def has_arrived(lab: Lab, attempt: Attempt, exchange: Exchange) -> bool:
    """Return whether a probe arrived; a real program may listen on undeclared ports."""
    if not exchange.failed:
        return True
    if not any(step["reason"] == DropReason.NO_SOCKET for step in exchange.steps):
        return False
    if _is_closed_target(lab, exchange):
        return False
    # A closed port of a node itself, such as a NodePort that does not exist, stays closed.
    return is_for_pods(attempt) or exchange.receiver[0] not in lab.nodes.values()


def _is_closed_target(lab: Lab, exchange: Exchange) -> bool:
    """Return whether a Service sent a probe to a port that the blueprint has closed."""
    receiver, port = exchange.receiver
    if receiver == exchange.address:
        return False
    # An unready pod of a dump can also have a stopped container.
    if has_gate(lab.evidence.pods_by_address.get(receiver) or {}):
        return True
    for end in _ends_at(lab, {receiver}, with_hosts=False):
        target = WorkloadPort(end.name, port, exchange.protocol.upper())
        if target in lab.blueprint.closed_ports:
            return True
    return False


def _depends_on_plugin(
    lab: Lab, attempt: Attempt, sources: Sequence[End], targets: Sequence[End]
) -> bool:
    """Return whether the host network, or an ipBlock that meets a cluster's address, takes part."""
    client, connects = attempt.client, attempt.made_for("connect")
    if client.ip in lab.nodes.values() or any(end.is_host for end in targets):
        return True
    # Plugins differ in whether policies see addresses before or after their translation.
    is_translated = any(exchange.receiver[0] != exchange.address for exchange in connects)
    if not client.pod:
        return is_translated and any(end.ingress.conditions for end in targets)
    destinations = []
    for exchange in connects:
        for address in map(parse_ip, (exchange.address, exchange.receiver[0])):
            if is_translated or lab.used.has(address):
                destinations.append(address)
    if any(_has_block_for(end.egress, destinations) for end in sources):
        return True
    return any(_has_block_for(end.ingress, [parse_ip(client.ip)]) for end in targets)


def _has_block_for(side: Side, addresses: Iterable[int]) -> bool:
    """Return whether an ipBlock of a pod's rules contains one of some addresses."""
    for address in addresses:
        for condition in side.conditions:
            if condition.is_block and condition.peers.has(address):
                return True
    return False
