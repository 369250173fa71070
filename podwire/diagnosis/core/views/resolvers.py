"""Reads from the evidence how pods look up names.

A *resolver* is what a node reports of a pod's name resolution: its resolv.conf, the one that the
kubelet wrote, its C library, and the entries that were added to its hosts file.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from podwire.diagnosis.core.views.objects import machine_of
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import PodResolver


def distinct_resolvers(evidence: Evidence) -> list[PodResolver]:
    """Return one resolver of each configuration that pods have, on whichever node."""
    by_configuration = {}
    for node in evidence.nodes.values():
        for resolver in node["resolvers"]:
            configuration = repr({**resolver, "pods": ()})
            by_configuration[configuration] = resolver
    return list(by_configuration.values())


def resolver_of(pod: Object | None, evidence: Evidence) -> PodResolver | None:
    """Return the resolver of a pod; None if its node has not reported it."""
    if not pod:
        return None
    node = evidence.nodes.get(machine_of(dig(pod, "spec", "nodeName") or "", evidence))
    resolvers: list[PodResolver] = items(node, "resolvers")
    for resolver in resolvers:
        if resolver["namespace"] == namespace_of(pod) and name_of(pod) in resolver["pods"]:
            return resolver
    return None


def asks(resolver: PodResolver, service: Object) -> bool:
    """Return whether a Service is the first name server of a resolver."""
    servers = parse_resolv_conf(resolver["resolv_conf"]).nameservers
    return bool(servers) and servers[0] in items(service, "spec", "clusterIPs")


def is_edited(resolver: PodResolver | None) -> bool:
    """Return whether a pod's resolv.conf differs from the one that the kubelet wrote."""
    return resolver is not None and resolver["resolv_conf"] != resolver["original"]


def query_protocol(pod: Object | None, evidence: Evidence) -> Literal["tcp", "udp"]:
    """Return the protocol with which a pod starts a lookup; musl ignores ``use-vc``."""
    resolver = resolver_of(pod, evidence)
    if resolver is None or resolver["libc"] == "musl" or "use-vc" not in resolver["resolv_conf"]:
        return "udp"
    return "tcp" if parse_resolv_conf(resolver["resolv_conf"]).use_tcp else "udp"
