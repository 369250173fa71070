"""Explains the lookups of a program that does not follow its pod's resolv.conf.

nginx, for example, has its own name servers and no search domains, so it can fail to resolve a name
that every other program of the pod resolves.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.dns.names import parse_name
from podwire.diagnosis.core.dns.server import dns_service
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from podwire.diagnosis.core.views.objects import label, selected_pods, subject
from podwire.diagnosis.core.views.resolvers import resolver_of
from podwire.emulator.kube.apimachinery.objects import items, namespace_of
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.container_activity import FailedCall


def cause_in_program(call: FailedCall, pod: Object, evidence: Evidence) -> Finding | None:
    """Return why a program's lookup fails, given that its pod's resolver would succeed."""
    server = call["name_server"]
    # Settings with which the lookup has worked are not the mistake.
    if not server or call["has_succeeded"]:
        return None
    name = parse_name(call["name"], namespace_of(pod), evidence)
    if name is None or not name.find(evidence):
        return None
    if finding := other_name_server(server, pod, evidence):
        return finding
    full_name = name.in_full(evidence)
    if not call["is_absolute"] or call["name"] == full_name:
        return None
    cause = f"The program uses no search domains, so it needs the name {full_name}."
    remedy = f"Use the name {full_name}"
    return Finding(FindingKind.DNS_SEARCH, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))


def other_name_server(address: str, pod: Object, evidence: Evidence) -> Finding | None:
    """Return a finding if a failed query went to neither cluster DNS nor the pod's name servers."""
    service, resolver = dns_service(evidence), resolver_of(pod, evidence)
    cluster_ips = items(service, "spec", "clusterIPs")
    if service is None or resolver is None or not cluster_ips:
        return None
    replicas = [ip for replica in selected_pods(service, evidence) for ip in pod_ips(replica)]
    configured = parse_resolv_conf(resolver["resolv_conf"]).nameservers
    if address in (*cluster_ips, *replicas, *configured):
        return None
    cause = (
        f"A program in pod {label(pod)} queries the name server {address}, "
        f"but cluster DNS is at {cluster_ips[0]}."
    )
    remedy = f"Set the name server {cluster_ips[0]} in the program's own configuration."
    return Finding(FindingKind.DNS_SERVER, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))
