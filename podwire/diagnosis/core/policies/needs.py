"""Recognizes the connections that the cluster itself needs, so that blocking them is a mistake.

Most connections that policies deny are meant to be denied.  The exceptions are queries to cluster
DNS, the requests of an HTTP proxy to its backends, and the connections of a proxy or of cluster DNS
to the API server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.flows import Flow
from podwire.agents.networkpolicy.core.model import Block
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.diagnosis.core.policies.evaluation import (
    end_at,
    is_allowed,
    policies_of,
    rulings,
)
from podwire.diagnosis.core.services.proxy_pods import backends
from podwire.diagnosis.core.views.objects import endpoints_of, label, ports_of, protocol_of
from podwire.diagnosis.core.views.resolvers import asks, query_protocol, resolver_of

if TYPE_CHECKING:
    from podwire.agents.networkpolicy.core.flows import End
    from podwire.diagnosis.core.model.evidence import Evidence, Object

# If no rule of a NetworkPolicy shows that a pod may connect, so many Services are tried.
MAX_SERVICES_TRIED: Final = 32


def why_needed(flow: Flow, evidence: Evidence) -> str:
    """Return a clause that states what the cluster needs a flow for, or "" if it does not."""
    source, destination = flow.source, flow.destination
    pod = dict(source.pod or {})
    if pod and _is_dns_port(destination) and flow.protocol == query_protocol(pod, evidence):
        if flow.direction == "ingress":
            return "All pods need cluster DNS"
        # A pod that may connect to nothing with a name may be meant to lack DNS.
        if _uses_cluster_dns(pod, evidence) and _may_connect_by_name(source, evidence):
            return f"Pod {source.name} needs DNS to find the servers to which it may connect"

    dependencies = evidence.derived(backends).get(source.ip, {})
    if dependency := dependencies.get((destination.ip, destination.port)):
        return f"{dependency.sender} sends its requests to Service {label(dependency.service)}"

    if is_watch_of_api(source, destination, evidence):
        return f"Pod {source.name} needs the API server"
    return ""


def is_watch_of_api(client: End, server: End, evidence: Evidence) -> bool:
    """Return whether a connection leads from a proxy or from cluster DNS to the API server."""
    watches = client.ip in evidence.derived(backends) or _is_dns_pod(client)
    return watches and _is_api_server(server, evidence)


def denied_dns_queries(client: End, evidence: Evidence) -> list[Flow]:
    """Return a pod's query to cluster DNS, once for each of the two ends whose policies deny it."""
    service = evidence.get("Service", "kube-dns", "kube-system")
    endpoints = endpoints_of(service, None, evidence) if service else ()
    if not client.pod or not endpoints or not _uses_cluster_dns(dict(client.pod), evidence):
        return []
    server = end_at(endpoints[0].ip, DNS_PORT, evidence)
    leaving = Flow("egress", query_protocol(dict(client.pod), evidence), client, server)
    queries = leaving, leaving._replace(direction="ingress")
    return [query for query in queries if not is_allowed(query, evidence)]


def _is_dns_pod(end: End) -> bool:
    return end.namespace == "kube-system" and end.labels.get("k8s-app") == "kube-dns"


def _is_dns_port(end: End) -> bool:
    return end.port == DNS_PORT and _is_dns_pod(end)


def _uses_cluster_dns(pod: Object, evidence: Evidence) -> bool:
    resolver = resolver_of(pod, evidence)
    service = evidence.get("Service", "kube-dns", "kube-system")
    if resolver and service:
        return asks(resolver, service)
    return str(pod["spec"].get("dnsPolicy", "ClusterFirst")).startswith("ClusterFirst")


def _may_connect_by_name(pod: End, evidence: Evidence) -> bool:
    """Return whether a pod's policies allow more than some fixed addresses."""
    for policy in policies_of(pod, "egress", evidence):
        for rule in policy.rules("egress"):
            for peer in rule.peers:
                if not isinstance(peer, Block) or peer.cidr.endswith("/0"):
                    return True
    return _may_use_a_service(pod, evidence)


def _may_use_a_service(pod: End, evidence: Evidence) -> bool:
    """Return whether policies of any kind let a pod connect to the pods of some Service."""
    services = sorted(
        evidence.all("Service"), key=lambda each: each["metadata"]["namespace"] != pod.namespace
    )
    for service in services[:MAX_SERVICES_TRIED]:
        for port in ports_of(service):
            for endpoint in endpoints_of(service, port, evidence)[:1]:
                server = end_at(endpoint.ip, endpoint.port, evidence)
                flow = Flow("egress", protocol_of(port), pod, server)
                if server.pod and server.ip != pod.ip and is_allowed(flow, evidence):
                    return True
    return False


def _is_api_server(end: End, evidence: Evidence) -> bool:
    service = evidence.get("Service", "kubernetes", "default")
    if service is None:
        return False
    ends = [(each.ip, each.port) for each in endpoints_of(service, None, evidence)]
    ends += [(service["spec"].get("clusterIP"), port["port"]) for port in ports_of(service)]
    return (end.ip, end.port) in ends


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
