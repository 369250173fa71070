"""Recognizes the connections that the cluster itself needs, so that blocking them is a mistake.

Most connections that policies deny are meant to be denied.  The exceptions are queries to cluster
DNS, the requests of an HTTP proxy to its backends, and the connections of a proxy or of cluster DNS
to the API server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.networkpolicy.core.model import Pods
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.emulator.diagnosis.core.objects import endpoints_of, label
from podwire.emulator.diagnosis.core.policies.evaluation import end_at, policies_of, rulings
from podwire.emulator.diagnosis.core.services.proxy_pods import backends

if TYPE_CHECKING:
    from podwire.agents.networkpolicy.core.flows import End, Flow
    from podwire.emulator.diagnosis.core.evidence import Evidence


def why_needed(flow: Flow, evidence: Evidence) -> str:
    """Return a clause that states what the cluster needs a flow for, or "" if it does not."""
    source, destination = flow.source, flow.destination
    is_query = flow.protocol == "udp" and _is_dns_port(destination)
    if is_query and source.pod:
        if flow.direction == "ingress":
            return "All pods need cluster DNS"
        # A pod that may connect to no other pod has no use for DNS, and may be meant to lack it.
        dns_policy = source.pod["spec"].get("dnsPolicy", "ClusterFirst")
        if dns_policy.startswith("ClusterFirst") and _may_connect_to_pods(source, evidence):
            return f"Pod {source.name} needs DNS to find the pods to which it may connect"

    dependencies_by_proxy = evidence.derived(backends)
    dependencies = dependencies_by_proxy.get(source.ip, {})
    if dependency := dependencies.get((destination.ip, destination.port)):
        return f"{dependency.sender} sends its requests to Service {label(dependency.service)}"

    watches_api = source.ip in dependencies_by_proxy or _is_dns_pod(source)
    if watches_api and _is_api_server(destination, evidence):
        return f"Pod {source.name} needs the API server"
    return ""


def _is_dns_pod(end: End) -> bool:
    return end.namespace == "kube-system" and end.labels.get("k8s-app") == "kube-dns"


def _is_dns_port(end: End) -> bool:
    return end.port == DNS_PORT and _is_dns_pod(end)


def _may_connect_to_pods(pod: End, evidence: Evidence) -> bool:
    """Return whether an egress rule of a pod has a podSelector."""
    for policy in policies_of(pod, "egress", evidence):
        for rule in policy.rules("egress"):
            if any(isinstance(peer, Pods) and peer.has_pod_selector for peer in rule.peers):
                return True
    return False


def _is_api_server(end: End, evidence: Evidence) -> bool:
    service = evidence.get("Service", "kubernetes", "default")
    if service is None:
        return False
    endpoints = endpoints_of(service, None, evidence)
    return any((endpoint.ip, endpoint.port) == (end.ip, end.port) for endpoint in endpoints)


def is_dns_closed_to_all(flow: Flow, evidence: Evidence) -> bool:
    """Return whether a denied flow is a query to cluster DNS, whose policies treat all pods alike.

    In that case, no particular pod is meant to be excluded, and a remedy can admit all of them.
    """
    if flow.direction != "ingress" or not _is_dns_port(flow.destination):
        return False
    sources = [end_at(ip, port=0, evidence=evidence) for ip in evidence.pods_by_address]
    for protocol in ("udp", "tcp"):
        distinct_actions = set()
        for source in sources:
            query = flow._replace(source=source, protocol=protocol)
            distinct_actions.add(tuple(ruling.action for ruling in rulings(query, evidence)))
        if len(distinct_actions) != 1:
            return False
    return True
