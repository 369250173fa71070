"""Explains why policies dropped a packet."""

from __future__ import annotations

import re
from itertools import takewhile
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import DEFAULT_TIER, End, Flow
from podwire.agents.networkpolicy.core.model import Pods, Policy
from podwire.agents.networkpolicy.core.rulings import DNS_PORT, ruling_of
from podwire.agents.networkpolicy.core.verdicts import decision, decisive, shortfall
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import endpoints_of, label, patch
from podwire.emulator.diagnosis.core.path import rule_text
from podwire.emulator.diagnosis.core.policies.remedies import admit
from podwire.emulator.diagnosis.core.selectors import keys_of, narrowest_keys
from podwire.emulator.diagnosis.core.services.addresses import frontend_of
from podwire.emulator.diagnosis.core.services.proxy_pods import backends
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.networkpolicy.core.flows import Direction, Ruling
    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Entries, Evidence, Object

_DIRECTIONS: Final[tuple[Direction, ...]] = ("ingress", "egress")


def end_at(ip: str, port: int, evidence: Evidence) -> End:
    """Return the pod or machine that has an address."""
    pod = evidence.pods_by_address.get(ip)
    if pod is None:
        return End(evidence.owners[ip].node if ip in evidence.owners else ip, ip, port)
    namespace = evidence.get("Namespace", namespace_of(pod))
    return End(label(pod), ip, port, pod, dig(namespace, "metadata", "labels") or {})


def _by_label(evidence: Evidence) -> Entries:
    for each in evidence.all("NetworkPolicy"):
        keys = narrowest_keys("Pod", namespace_of(each), dict(Policy(each).pods.written), evidence)
        yield from ((key, each) for key in keys)


def policies_of(end: End, direction: str, evidence: Evidence) -> list[Policy]:
    """Return the policies that isolate a pod in a direction."""
    keys = keys_of("Pod", end.namespace, dict(end.labels))
    found = (Policy(each) for key in keys for each in evidence.find(_by_label, key))
    return [e for e in found if direction in e.directions and e.selects(end.namespace, end.labels)]


def rulings(flow: Flow, evidence: Evidence) -> list[Ruling]:
    """Return the rulings of the tier that decides about a flow, in the order of evaluation."""
    found = [ruling_of(each, flow) for each in policies_of(flow.own, flow.direction, evidence)]
    if evidence.network:
        found += networks.find(evidence.network).policy_rulings(flow, evidence.objects)
    return decisive(found)


def is_allowed(flow: Flow, evidence: Evidence) -> bool:
    """Whether the policies let a flow pass."""
    found = rulings(flow, evidence)
    return not found or next((each.action for each in found if each.action), "") == "allow"


def _denied(exchange: Exchange, evidence: Evidence) -> Flow | None:
    """Return a dropped packet, unless the policies allow it and the kernel's rules are outdated."""
    flow = dropped_flow(exchange, evidence)
    return None if flow is None or is_allowed(flow, evidence) else flow


def explain_drop(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain the first packet of an attempt that policies dropped."""
    for each in attempt.exchanges:
        if each.purpose != "lookup" and each.result != "ok" and (flow := _denied(each, evidence)):
            service, also = _service(each, flow, evidence), _queries(attempt, each, flow, evidence)
            found = _translation(attempt, each, flow, evidence)
            return found or why_denied(flow, evidence, service, also)
    return None


def _queries(attempt: Attempt, exchange: Exchange, flow: Flow, evidence: Evidence) -> list[Flow]:
    """Return the DNS query that a client needs for a flow, if its policies deny that too."""
    dns = evidence.get("Service", "kube-dns", "kube-system")
    if flow.direction == "ingress" or not dns or attempt.destination.host == exchange.address:
        return []
    ends = (end_at(each.ip, DNS_PORT, evidence) for each in endpoints_of(dns, None, evidence)[:1])
    queries = (flow._replace(protocol="udp", destination=each) for each in ends)
    return [each for each in queries if not is_allowed(each, evidence)]


def is_intended(attempt: Attempt, evidence: Evidence) -> bool:
    """Whether policies dropped each failed packet as their authors can have meant it."""

    def is_forbidden(exchange: Exchange) -> bool:
        if (flow := _denied(exchange, evidence)) is None or _need(flow, evidence):
            return False
        return _translation(attempt, exchange, flow, evidence) is None

    failed = [each for each in attempt.exchanges if each.failed]
    return bool(failed) and all(map(is_forbidden, failed))


def _is_dns(end: End) -> bool:
    return (end.namespace, end.labels.get("k8s-app")) == ("kube-system", "kube-dns")


def _is_dns_closed_to_all(flow: Flow, evidence: Evidence) -> bool:
    """Whether the policies of cluster DNS treat all pods alike, so that none is meant to fail."""
    if not (flow.direction == "ingress" and flow.own.port == DNS_PORT and _is_dns(flow.own)):
        return False
    sources = [end_at(ip, 0, evidence) for ip in evidence.pods_by_address]
    flows = [flow._replace(source=each, protocol=p) for each in sources for p in ("udp", "tcp")]
    return len({(e.protocol, *(r.action for r in rulings(e, evidence))) for e in flows}) == 2


def _need(flow: Flow, evidence: Evidence) -> str:
    """Return what the cluster itself needs a flow for, or ""."""
    source, end = flow.source, flow.destination
    if source.pod and (end.port, flow.protocol) == (DNS_PORT, "udp") and _is_dns(end):
        if flow.direction == "ingress":
            return "All pods need cluster DNS"
        uses_it = source.pod["spec"].get("dnsPolicy", "ClusterFirst").startswith("ClusterFirst")
        rules = (r for e in policies_of(source, "egress", evidence) for r in e.rules("egress"))
        peers = (peer for rule in rules for peer in rule.peers if isinstance(peer, Pods))
        if uses_it and any(peer.has_pod_selector for peer in peers):
            return f"Pod {source.name} needs DNS to find the pods to which it may connect"
    needed = evidence.derived(backends).get(source.ip)
    if needed and (backend := needed.get((end.ip, end.port))):
        return f"{backend[0]} sends its requests to Service {label(backend[1])}"
    is_proxy = needed is not None
    api = evidence.get("Service", "kubernetes", "default")
    servers = endpoints_of(api, None, evidence) if api and (is_proxy or _is_dns(source)) else ()
    if any((each.ip, each.port) == (end.ip, end.port) for each in servers):
        return f"Pod {source.name} needs the API server"
    return ""


def _service(exchange: Exchange, flow: Flow, evidence: Evidence) -> Object | None:
    """Return the Service for whose pods a flow stands, or None."""
    if (needed := evidence.derived(backends).get(flow.source.ip)) is not None:
        return needed.get((flow.destination.ip, flow.destination.port), ("", None))[1]
    frontend = frontend_of(exchange, evidence)
    return frontend.service if frontend else None


def dropped_flow(exchange: Exchange, evidence: Evidence) -> Flow | None:
    """Return the packet as the rules of policies saw it when they dropped it."""
    patterns = networks.find(evidence.network).policy_drops if evidence.network else {}
    for step in exchange.steps:
        if step["stage"] != "drop" or step["direction"] != "request":
            continue
        if step["rule"] and step["rule"]["owner"] == RuleOwner.USER:
            continue
        for direction in _DIRECTIONS:
            if direction in patterns and re.search(patterns[direction], step["detail"]):
                header = step["header"]
                source = end_at(header["src"], header["sport"], evidence)
                destination = end_at(header["dst"], header["dport"], evidence)
                return Flow(direction, exchange.protocol, source, destination)
    return None


def why_denied(
    flow: Flow, evidence: Evidence, service: Object | None = None, also: Sequence[Flow] = ()
) -> Finding:
    """Name the policy that denies a flow, or the one that comes closest to allowing it.

    The remedy admits the flow to all pods of its ``service``, and the flows of ``also``.
    """
    found = rulings(flow, evidence)
    is_dns = flow.destination.port == DNS_PORT
    what = "DNS queries" if is_dns else flow.port_text
    traffic = f"{what} from {flow.source.name} to {flow.destination.name}"
    if denial := next((each for each in found if each.action == "deny"), None):
        remedy = f"If that is not intended, allow it in an earlier rule; see: {denial.show_command}"
        return _finding(FindingKind.POLICY_DENY, denial, decision(denial, flow, traffic), remedy)
    closest, does = shortfall(flow, found)
    kind = FindingKind.POLICY_MISMATCH if closest.misses else FindingKind.POLICY_ISOLATION
    if is_dns:
        kind = FindingKind.POLICY_DNS
        does = f"drops the DNS queries of {flow.source.name} to {flow.port_text}: it {does}"
    remedy = _remedy([flow, *also], closest, service, evidence)
    finding = _finding(kind, closest, f"{closest} {does}", remedy)
    return finding if closest.misses or is_dns else causing(finding, f"{traffic} is dropped")


def _remedy(flows: list[Flow], closest: Ruling, service: Object | None, evidence: Evidence) -> str:
    need = _need(flows[0], evidence)
    lead = f"{need}, so" if need else "The policy may be intended; if not,"
    to_all = _is_dns_closed_to_all(flows[0], evidence)
    # A NetworkPolicy cannot admit what another tier drops.
    if closest.tier == DEFAULT_TIER and (
        command := admit(flows, closest, service, evidence, to_all)
    ):
        return f"{lead} admit only this traffic: {command}"
    return f"{lead} add a rule for only this client and port; see: {closest.show_command}"


def _finding(kind: FindingKind, ruling: Ruling, cause: str, remedy: str) -> Finding:
    subject = Subject(ruling.kind.split()[-1], ruling.name, ruling.namespace)
    return Finding(kind, Depth.CONFIGURATION, cause, remedy, subject)


def _allowing(flow: Flow, evidence: Evidence) -> Ruling | None:
    first = next((each for each in rulings(flow, evidence) if each.action), None)
    return first if first is not None and first.action == "allow" else None


def _translation(
    attempt: Attempt, exchange: Exchange, flow: Flow, evidence: Evidence
) -> Finding | None:
    """Explain a drop of a packet that the policies would allow as the client sent it."""
    end = flow.destination
    as_sent = flow._replace(source=end_at(attempt.client.ip, flow.source.port, evidence))
    if attempt.client.ip != flow.source.ip and (ruling := _allowing(as_sent, evidence)):
        return _masquerade(attempt, exchange, flow, ruling, evidence)
    if any(each.action for each in rulings(flow, evidence)):
        return None
    other_port = flow._replace(destination=end._replace(port=exchange.port))
    other_address = flow._replace(
        destination=End(exchange.address, exchange.address, exchange.port)
    )
    is_rewritten = flow.direction == "egress" and exchange.address != end.ip
    if exchange.port != end.port and (ruling := _allowing(other_port, evidence)):
        kind = FindingKind.POLICY_SERVICE_PORT
        cause = (
            f"{ruling} allows port {exchange.port}, but policies see the pod's port, not the "
            f"Service's: the packet reaches {end.name} on port {end.port}"
        )
    elif is_rewritten and (ruling := _allowing(other_address, evidence)):
        kind = FindingKind.POLICY_SERVICE_ADDRESS
        cause = (
            f"{ruling} allows the Service address {exchange.address}, but it is rewritten to "
            f"{end.ip} ({end.name}) before policies see the packet"
        )
    else:
        return None
    remedy = _remedy([flow], ruling, _service(exchange, flow, evidence), evidence)
    return _finding(kind, ruling, cause, remedy)


def _masquerade(
    attempt: Attempt, exchange: Exchange, flow: Flow, ruling: Ruling, evidence: Evidence
) -> Finding:
    """Name what gave a packet a source that a policy does not allow."""
    client, source = attempt.client, flow.source
    cause = f"{ruling} allows {client.pod or client.node} ({client.ip}), but {source.name} "
    steps = [*takewhile(lambda each: each["header"]["src"] != source.ip, exchange.steps)]
    rule = next((each["rule"] for each in reversed(steps) if each["rule"]), None)
    if rule is None:
        cause += f"sends from its address {source.ip} on the route to {flow.destination.ip}"
    else:
        owner = "kube-proxy" if rule["owner"] == RuleOwner.KUBE_PROXY else evidence.network
        by = rule_text(rule) if rule["owner"] == RuleOwner.USER else f"{owner}'s {rule_text(rule)}"
        cause += f"replaced the source with its own address {source.ip} ({by})"
    remedy = f"Connect from a pod, or to the pod's own address; see: {ruling.show_command}"
    frontend = frontend_of(exchange, evidence)
    service = frontend.service if frontend and frontend.kind != "cluster" else None
    if service and service["spec"].get("externalTrafficPolicy") == "Cluster":
        cause += f", as Service {label(service)} has externalTrafficPolicy Cluster"
        remedy = (
            "Keep the source with externalTrafficPolicy Local, and connect to a node that has "
            f"a pod: {patch(service, 'service', ('spec', 'externalTrafficPolicy'), 'Local')}"
        )
    return _finding(FindingKind.POLICY_MASQUERADE, ruling, cause, remedy)
