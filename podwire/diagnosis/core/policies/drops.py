"""Explains why policies dropped a packet.

The steps of a probe show the packet as it was when a policy's rule dropped it, which is after NAT.
``dropped_flow`` turns that step into a ``Flow``, and ``evaluation`` repeats the decision.  There
are three outcomes:

- The policies allow the flow.  Then the kernel's rules are outdated, which another layer explains.
- They would allow the packet as the client sent it.  Their author has overlooked NAT: for example,
  a rule allows the port 80 of a Service, but the pod receives the packet on port 8080.
- Otherwise, ``why_denied`` names the denying rule, or the rule that comes closest to allowing it.

If the policies allowed the flow until a change of the journal, ``changes`` names that change.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import DEFAULT_TIER, End, Flow
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.agents.networkpolicy.core.verdicts import decision, first_match, shortfall
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    causing,
)
from podwire.diagnosis.core.packets.step_texts import rule_text
from podwire.diagnosis.core.policies.changes import (
    deciding_undos,
    is_new_policy,
    with_change,
)
from podwire.diagnosis.core.policies.evaluation import (
    end_at,
    is_allowed,
    rulings,
    traffic_of,
)
from podwire.diagnosis.core.policies.host_network import with_host_network
from podwire.diagnosis.core.policies.needs import (
    denied_dns_queries,
    is_dns_closed_to_all,
    why_needed,
)
from podwire.diagnosis.core.policies.remedies import admit
from podwire.diagnosis.core.services.addresses import frontend_of, node_at
from podwire.diagnosis.core.services.proxy_pods import backends
from podwire.diagnosis.core.views.objects import label, patch, selected_pods
from podwire.emulator.base.remedy import Purpose, Remedy
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.networkpolicy.core.flows import Direction, Ruling
    from podwire.diagnosis.core.model.attempt import Attempt, Client, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.net.steps import MatchedRule

DIRECTIONS: Final[tuple[Direction, ...]] = ("ingress", "egress")
# By IP version, an address outside the cluster that no rule is written for.
_STRANGERS: Final = {4: "198.51.100.77", 6: "2001:db8:77::77"}


def explain_drop(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain the first packet of an attempt that policies dropped."""
    for exchange in attempt.exchanges:
        if exchange.purpose == "lookup" or exchange.result == "ok":
            continue
        flow = _denied_flow(exchange, evidence)
        if flow is None:
            continue
        service = _service_of(exchange, flow, evidence)
        if finding := _overlooked_nat(attempt.client, exchange, flow, evidence):
            return with_change(finding, flow, service, evidence)
        also = _other_denials(attempt, exchange, flow, evidence)
        finding = why_denied(flow, evidence, service, also)
        peers = _possible_peers(attempt, flow, service, evidence)
        return with_host_network(finding, flow, peers, evidence) or finding
    return None


def is_intended(attempt: Attempt, evidence: Evidence) -> bool:
    """Return whether an attempt failed only by drops that the policies' authors can have meant."""
    failed = [exchange for exchange in attempt.exchanges if exchange.failed]
    for exchange in failed:
        flow = _denied_flow(exchange, evidence)
        if flow is None or why_needed(flow, evidence):
            return False
        if _is_hypothetical(attempt.client, flow, evidence):
            continue
        if _overlooked_nat(attempt.client, exchange, flow, evidence):
            return False
    return bool(failed)


def _is_hypothetical(client: Client, flow: Flow, evidence: Evidence) -> bool:
    """Return whether a node's masqueraded flow is neither meant by a rule nor known to occur.

    A rule for all external addresses includes those of the nodes, but is not written for them.
    """
    if client.ip == flow.source.ip or not node_at(client.ip, evidence):
        return False
    address = _STRANGERS[evidence.version]
    if not is_allowed(flow._replace(source=End(name=address, ip=address)), evidence):
        return False
    server = flow.destination.ip, flow.destination.port
    for node in evidence.nodes.values():
        for drop in items(node, "history", "drops"):
            is_from_client = drop["source"] in (client.ip, flow.source.ip)
            if is_from_client and (drop["destination"], drop["port"]) == server:
                return False
    return True


def dropping_direction(detail: str, evidence: Evidence) -> Direction | None:
    """Return the direction of the policies that a dropping rule enforces; None for other rules."""
    # For each direction, a regular expression for the network's rules that enforce policies.
    patterns = networks.find(evidence.network).policy_drops if evidence.network else {}
    for direction in DIRECTIONS:
        if direction in patterns and re.search(patterns[direction], detail):
            return direction
    return None


def dropped_flow(exchange: Exchange, evidence: Evidence) -> Flow | None:
    """Return a probe as the rules of policies saw it when they dropped it; None if they did not."""
    for step in exchange.steps:
        if step["stage"] != "drop" or step["direction"] != "request":
            continue
        if step["rule"] and step["rule"]["owner"] == RuleOwner.USER:
            continue
        if direction := dropping_direction(step["detail"], evidence):
            header = step["header"]
            source = end_at(header["src"], header["sport"], evidence)
            destination = end_at(header["dst"], header["dport"], evidence)
            return Flow(direction, exchange.protocol, source, destination)
    return None


def _denied_flow(exchange: Exchange, evidence: Evidence) -> Flow | None:
    """Return a dropped flow, unless the policies allow it and the kernel's rules are outdated."""
    flow = dropped_flow(exchange, evidence)
    if flow is None or is_allowed(flow, evidence):
        return None
    return flow


def _other_denials(
    attempt: Attempt, exchange: Exchange, flow: Flow, evidence: Evidence
) -> list[Flow]:
    """Return what else policies deny of a request: its arrival, and the lookup that precedes it."""
    denied = []
    frontend = frontend_of(exchange, evidence)
    # The source of a packet to another frontend may be masqueraded before it arrives.
    keeps_source = frontend is None or frontend.kind == "cluster"
    if flow.direction == "egress" and flow.destination.pod and keeps_source:
        arriving = flow._replace(direction="ingress")
        if not is_allowed(arriving, evidence):
            denied.append(arriving)
    uses_name = attempt.destination.host != exchange.address
    if not uses_name or flow.destination.port == DNS_PORT:
        return denied
    for query in denied_dns_queries(flow.source, evidence):
        # Without a lookup, only the policies that get a rule anyway are opened for DNS.
        if attempt.follows_lost_lookup or flow.direction == query.direction == "egress":
            denied.append(query)
    return denied


def _possible_peers(
    attempt: Attempt, flow: Flow, service: Object | None, evidence: Evidence
) -> Sequence[Object]:
    """Return the pods for which a node's address can stand as the peer of a flow."""
    if flow.peer.pod:
        return []
    if flow.direction == "egress":
        return selected_pods(service, evidence) if service else []
    client = attempt.client
    if pod := evidence.get("Pod", client.pod, client.namespace):
        return [pod]
    if not client.is_proxy:
        return []
    return [pod for pod in evidence.all("Pod") if client.ip == dig(pod, "status", "podIP")]


def _service_of(exchange: Exchange, flow: Flow, evidence: Evidence) -> Object | None:
    """Return the Service for whose pods the destination of a flow stands, or None."""
    dependencies = evidence.derived(backends).get(flow.source.ip)
    if dependencies is not None:
        # A proxy connects directly to the endpoints of its backends.
        dependency = dependencies.get((flow.destination.ip, flow.destination.port))
        return dependency.service if dependency else None
    frontend = frontend_of(exchange, evidence)
    return frontend.service if frontend else None


def why_denied(
    flow: Flow, evidence: Evidence, service: Object | None = None, also: Sequence[Flow] = ()
) -> Finding:
    """Name the change since which policies deny a flow, or else the policy that is responsible.

    Without a change to undo, the remedy admits the flow to all pods of its ``service``, and the
    flows of ``also``.
    """
    return with_change(_responsible_policy(flow, evidence, service, also), flow, service, evidence)


def _responsible_policy(
    flow: Flow, evidence: Evidence, service: Object | None, also: Sequence[Flow]
) -> Finding:
    """Name the policy that denies a flow, or the one that comes closest to allowing it."""
    tier_rulings = rulings(flow, evidence)
    is_query = flow.destination.port == DNS_PORT
    traffic = traffic_of(flow)
    for ruling in tier_rulings:
        if ruling.action == "deny":
            cause = decision(ruling, flow, traffic)
            remedy: str = Remedy(
                "If that is not intended, allow it in an earlier rule; see", ruling.show_command
            )
            return _about_policy(FindingKind.POLICY_DENY, ruling, cause, remedy)

    closest, predicate = shortfall(flow, tier_rulings)
    remedy = _remedy([flow, *also], closest, service, evidence)
    if is_query:
        cause = (
            f"{closest} drops the DNS queries of {flow.source.name} to {flow.port_text}: "
            f"it {predicate}"
        )
        return _about_policy(FindingKind.POLICY_DNS, closest, cause, remedy)
    cause = f"{closest} {predicate}"
    if closest.misses:
        return _about_policy(FindingKind.POLICY_MISMATCH, closest, cause, remedy)
    # The policy has no rule for this direction at all.
    isolation = _about_policy(FindingKind.POLICY_ISOLATION, closest, cause, remedy)
    return causing(isolation, f"{traffic} is dropped")


def _remedy(flows: list[Flow], closest: Ruling, service: Object | None, evidence: Evidence) -> str:
    """Return the remedy that admits denied flows; the first one is the one that failed."""
    first = flows[0]
    need = why_needed(first, evidence)
    opening = f"{need}, so" if need else "The policy may be intended; if not,"
    purpose: Purpose = "repair" if need else "admission"
    own = [flow for flow in flows if (flow.direction, flow.own) == (first.direction, first.own)]
    command = _admission(own, closest, service, evidence)
    if not command:
        advice = f"{opening} add a rule for only this client and port; see"
        return Remedy(advice, closest.show_command, purpose=purpose)

    is_for_all = _is_for_all_its_pods(first, closest, evidence)
    traffic = "these queries for all pods of the policy" if is_for_all else "only this traffic"
    commands = [command]
    for other in flows:
        if other in own:
            continue
        is_query = other.destination != first.destination
        if further := _further_admission(other, None if is_query else service, evidence):
            commands.append(further)
            if is_query and "DNS" not in traffic:
                traffic += ", and the queries to cluster DNS that policies block too"
    return Remedy(f"{opening} admit {traffic}", *commands, purpose=purpose)


def _is_for_all_its_pods(flow: Flow, closest: Ruling, evidence: Evidence) -> bool:
    """Return whether a flow is a query that all pods of the closest policy need."""
    # A policy that lets its pods connect cannot be meant to keep any of them from DNS.
    is_query = flow.direction == "egress" and flow.destination.port == DNS_PORT
    has_rules = bool(closest.misses) and closest.kind == "NetworkPolicy"
    return is_query and has_rules and bool(why_needed(flow, evidence))


def _admission(
    flows: list[Flow], closest: Ruling, service: Object | None, evidence: Evidence
) -> str:
    """Return the command that admits flows of one pod in one direction, or "" if none is safe."""
    # A NetworkPolicy cannot admit what another tier drops.
    if closest.tier != DEFAULT_TIER:
        return ""
    return admit(
        flows,
        closest,
        service,
        evidence,
        from_anywhere=is_dns_closed_to_all(flows[0], evidence),
        for_all_its_pods=_is_for_all_its_pods(flows[0], closest, evidence),
    )


def _further_admission(flow: Flow, service: Object | None, evidence: Evidence) -> str:
    """Return the command that admits another part of a request; "" if that has its own cause."""
    tier_rulings = rulings(flow, evidence)
    undos = deciding_undos(flow, evidence)
    if first_match(tier_rulings) or (undos and not is_new_policy(undos[0])):
        return ""
    closest, _ = shortfall(flow, tier_rulings)
    return _admission([flow], closest, service, evidence)


def _about_policy(kind: FindingKind, ruling: Ruling, cause: str, remedy: str) -> Finding:
    """Return a finding about the policy that gave a ruling."""
    # A ruling's kind can have a qualifier, as in "Calico NetworkPolicy".
    policy_kind = ruling.kind.split()[-1]
    about = Subject(policy_kind, ruling.name, ruling.namespace)
    return Finding(kind, Depth.CONFIGURATION, cause, remedy, about)


# Policies that overlook NAT


def _allowing_ruling(flow: Flow, evidence: Evidence) -> Ruling | None:
    """Return the ruling whose rule allows a flow, or None."""
    match = first_match(rulings(flow, evidence))
    return match if match and match.action == "allow" else None


def _overlooked_nat(
    client: Client, exchange: Exchange, flow: Flow, evidence: Evidence
) -> Finding | None:
    """Explain the drop of a packet that the policies would allow as the client sent it."""
    if client.ip != flow.source.ip:
        from_client = flow._replace(source=end_at(client.ip, flow.source.port, evidence))
        if ruling := _allowing_ruling(from_client, evidence):
            return _masqueraded_source(client, exchange, flow, ruling, evidence)
    if first_match(rulings(flow, evidence)):
        # A rule denies the translated packet explicitly.
        return None
    if finding := _translated_port(exchange, flow, evidence):
        return finding
    return _translated_address(exchange, flow, evidence)


def _translated_port(exchange: Exchange, flow: Flow, evidence: Evidence) -> Finding | None:
    """Explain a rule that allows the port of a Service instead of its targetPort."""
    pod = flow.destination
    if exchange.port == pod.port:
        return None
    to_service_port = flow._replace(destination=pod._replace(port=exchange.port))
    ruling = _allowing_ruling(to_service_port, evidence)
    if ruling is None:
        return None
    cause = (
        f"{ruling} allows port {exchange.port}, but policies see the pod's port, not the "
        f"Service's: the packet reaches {pod.name} on port {pod.port}"
    )
    remedy = _remedy([flow], ruling, _service_of(exchange, flow, evidence), evidence)
    return _about_policy(FindingKind.POLICY_SERVICE_PORT, ruling, cause, remedy)


def _translated_address(exchange: Exchange, flow: Flow, evidence: Evidence) -> Finding | None:
    """Explain an egress rule that allows the address of a Service instead of its pods."""
    pod = flow.destination
    if flow.direction != "egress" or exchange.address == pod.ip:
        return None
    service_end = End(name=exchange.address, ip=exchange.address, port=exchange.port)
    ruling = _allowing_ruling(flow._replace(destination=service_end), evidence)
    if ruling is None:
        return None
    cause = (
        f"{ruling} allows the Service address {exchange.address}, but it is rewritten to "
        f"{pod.ip} ({pod.name}) before policies see the packet"
    )
    remedy = _remedy([flow], ruling, _service_of(exchange, flow, evidence), evidence)
    return _about_policy(FindingKind.POLICY_SERVICE_ADDRESS, ruling, cause, remedy)


def _masqueraded_source(
    client: Client, exchange: Exchange, flow: Flow, ruling: Ruling, evidence: Evidence
) -> Finding:
    """Explain that a packet of an allowed client arrived with a source that is not allowed."""
    source = flow.source
    if rule := _rule_that_set_source(exchange, source.ip):
        by_rule = _describe_rule(rule, evidence)
        change = f"replaced the source with its own address {source.ip} ({by_rule})"
    else:
        change = f"sends from its address {source.ip} on the route to {flow.destination.ip}"
    cause = f"{ruling} allows {client.pod or client.node} ({client.ip}), but {source.name} {change}"
    remedy = Remedy("Connect from a pod, or to the pod's own address; see", ruling.show_command)

    frontend = frontend_of(exchange, evidence)
    if frontend and frontend.kind != "cluster":
        service = frontend.service
        if service["spec"].get("externalTrafficPolicy") == "Cluster":
            cause += f", as Service {label(service)} has externalTrafficPolicy Cluster"
            remedy = Remedy(
                "Keep the source with externalTrafficPolicy Local, and connect to a node that has "
                "a pod",
                patch(service, "service", ("spec", "externalTrafficPolicy"), "Local"),
            )
    return _about_policy(FindingKind.POLICY_MASQUERADE, ruling, cause, remedy)


def _rule_that_set_source(exchange: Exchange, new_source: str) -> MatchedRule | None:
    """Return the last rule that matched before a packet first had its new source address."""
    last_rule = None
    for step in exchange.steps:
        if step["header"]["src"] == new_source:
            break
        last_rule = step["rule"] or last_rule
    return last_rule


def _describe_rule(rule: MatchedRule, evidence: Evidence) -> str:
    """Return a rule with the daemon that wrote it, if one did."""
    if rule["owner"] == RuleOwner.USER:
        return rule_text(rule)
    daemon = "kube-proxy" if rule["owner"] == RuleOwner.KUBE_PROXY else evidence.network
    return f"{daemon}'s {rule_text(rule)}"
