"""Finds the settings of a pod that keep it from resolving the names of Services."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.networkpolicy.core.flows import Flow
from podwire.emulator.diagnosis.core.dns import server
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    external_addresses,
    has_finished,
    label,
    listed,
    subject,
)
from podwire.emulator.diagnosis.core.places import is_in
from podwire.emulator.diagnosis.core.policies import drops, rules
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.attempt import Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def _about(kind: FindingKind, pod: Object, cause: str, remedy: str) -> Finding:
    return Finding(kind, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))


def _policy_of(pod: Object) -> str:
    return str(pod["spec"].get("dnsPolicy", "ClusterFirst"))


def asks_node(pod: Object) -> Finding | None:
    """Return a finding if a pod uses its node's resolver instead of cluster DNS."""
    policy, is_on_host = _policy_of(pod), pod["spec"].get("hostNetwork")
    if policy == "Default":
        why = "dnsPolicy Default"
    elif policy == "ClusterFirst" and is_on_host:
        why = "hostNetwork with dnsPolicy ClusterFirst"
    else:
        return None
    so = "it asks the node's resolver instead of cluster DNS, and that knows no Services"
    better = "ClusterFirstWithHostNet" if is_on_host else "ClusterFirst"
    remedy = f"Recreate the pod with dnsPolicy: {better}"
    return causing(_about(FindingKind.DNS_POLICY, pod, f"Pod {label(pod)} has {why}", remedy), so)


def wrong_server(pod: Object, servers: Sequence[str], evidence: Evidence) -> Finding | None:
    """Return a finding if a pod is configured to ask other servers than cluster DNS."""
    service = server.dns_service(evidence)
    if not servers or asks_node(pod):
        return None
    is_own_choice = _policy_of(pod) == "None"
    if service is None:
        is_gone = not is_own_choice and server.service_at(servers[0], evidence) is None
        return server.missing_service(servers[0]) if is_gone else None
    address = service["spec"].get("clusterIP")
    if address == servers[0]:
        return None
    cause = f"Pod {label(pod)} asks the name server {servers[0]}, but cluster DNS is at {address}"
    remedy = f"Recreate the pod with {address} first in its dnsConfig, or dnsPolicy: ClusterFirst"
    if not is_own_choice:
        remedy = f"Restore the pod's /etc/resolv.conf, or give kube-dns the ClusterIP {servers[0]}"
    return _about(FindingKind.DNS_SERVER, pod, cause, remedy)


def wrong_search(pod: Object, lookup: Lookup, full_name: str) -> Finding | None:
    """Return a finding if a pod's resolver does not expand a name to a Service's full name."""
    name = lookup.name.lower()
    if name.rstrip(".") == full_name:
        return None
    suffix = full_name.removeprefix(f"{name.rstrip('.')}.")
    options = {
        each["name"]: each.get("value") for each in items(pod, "spec", "dnsConfig", "options")
    }
    ndots = str(options.get("ndots") or (1 if _policy_of(pod) == "None" else 5))
    if name.endswith("."):
        cause, so = f"{name} ends with a dot", f"the search domains of {label(pod)} do not apply"
        remedy = "omit the dot"
    elif suffix == full_name:
        cause = f"{name} does not exist; the Service's full name is {full_name}"
        return _about(FindingKind.NAME_DOMAIN, pod, cause, f"Use the name {full_name}")
    elif suffix not in lookup.search:
        has = f"only {listed(lookup.search)}" if lookup.search else "no domains"
        cause, so = f"Pod {label(pod)} searches {has}", f"it never asks for {full_name}"
        remedy = f"add {suffix} to its dnsConfig.searches"
    elif ndots.isdigit() and name.count(".") >= int(ndots):
        cause = f"Pod {label(pod)} has ndots:{ndots}"
        so = f"its resolver takes {name} for a full name"
        remedy = f"set ndots to {name.count('.') + 1} or more in its dnsConfig"
    else:
        return None
    remedy = f"Use the name {full_name}, or {remedy}"
    return causing(_about(FindingKind.DNS_SEARCH, pod, cause, remedy), so)


def shadowed(pod: Object, lookup: Lookup, service: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if a pod's hosts file hides a Service behind another address."""
    own = {service["spec"].get("clusterIP"), *external_addresses(service)}
    own |= {each.ip for each in endpoints_of(service, None, evidence)}
    if own & set(lookup.addresses):
        return None
    aliases = items(pod, "spec", "hostAliases")
    remedy = "Remove the entry from its /etc/hosts"
    source = "its /etc/hosts"
    if any(lookup.name in items(each, "hostnames") for each in aliases):
        source, remedy = "its hostAliases", "Recreate the pod without that entry in hostAliases"
    elif lookup.name == (pod["spec"].get("hostname") or name_of(pod)):
        source = "its own hostname"
        remedy = f"Use the name {name_of(service)}.{namespace_of(service)}"
    cause = (
        f"In pod {label(pod)}, {lookup.name} is {listed(lookup.addresses)} because of {source}, "
        f"which hides Service {label(service)}"
    )
    return _about(FindingKind.HOSTS_SHADOW, pod, cause, remedy)


def check_clients(evidence: Evidence) -> Iterator[Finding]:
    """Yield the pods whose name server does not exist, and the policies that forget DNS."""
    for pod in evidence.all("Pod"):
        servers = items(pod, "spec", "dnsConfig", "nameservers")
        if _policy_of(pod) != "None" or not servers or has_finished(pod):
            continue
        is_vacant = is_in(servers[0], evidence.service_cidr) and not server.may_serve(
            servers[0], evidence
        )
        if is_vacant and (found := wrong_server(pod, servers, evidence)):
            yield found
    yield from {each.subject: each for each in _dropped_queries(evidence)}.values()


def _allows_pods(policy: Object) -> bool:
    peers = (peer for rule in items(policy, "spec", "egress") for peer in items(rule, "to"))
    return any("podSelector" in peer for peer in peers)


def _dropped_queries(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies that let a pod connect to others, but not look up their names."""
    service = server.dns_service(evidence)
    if service is None or not any(each["enforces_policies"] for each in evidence.nodes.values()):
        return
    ends = [
        drops.end_at(each.ip, server.PORT, evidence)
        for each in endpoints_of(service, None, evidence)
    ]
    policies = [*filter(_allows_pods, evidence.all("NetworkPolicy"))]
    if not policies or not ends:
        return
    for address, pod in evidence.pods_by_address.items():
        flows = [Flow("egress", "udp", drops.end_at(address, 0, evidence), each) for each in ends]
        if (
            _policy_of(pod).startswith("ClusterFirst")
            and any(rules.applies(each, flows[0]) for each in policies)
            and not any(drops.is_allowed(each, evidence) for each in flows)
        ):
            yield drops.why_denied(flows[0], evidence)
