"""Finds the pods that cannot resolve the names of Services, with real DNS queries.

A query goes to one DNS pod, which kube-proxy chooses at random.  For a client that reaches only
some of them, its result is therefore chance, and the probes of all paths decide instead.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.apps.reach.core.ranges import port_number
from podwire.apps.reach.core.services import flow
from podwire.diagnosis.core.model.attempt import UNANSWERED, Lookup
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.matrix import Matrix
    from podwire.apps.reach.lab import Lab
    from podwire.emulator.host.control.node_messages import LookupOutcome

# Every cluster has this Service, and the search path completes the name.
NAME: Final = "kubernetes.default"
# Long enough for the resolver to repeat a query that was lost while ARP was resolved.
TIMEOUT_S: Final = 6.0
# Lookups at a time, well below the queue of a neighbor entry that is not resolved yet.
MAX_PARALLEL: Final = 64


async def failed_lookups(lab: Lab) -> dict[End, str]:
    """Return the cause for each end of the input that cannot resolve a Service's name."""
    ends = [end for end in lab.ends if end.name]
    slots = asyncio.Semaphore(MAX_PARALLEL)
    controls = {node["name"]: node["control"] for node in lab.status["nodes"]}

    async def look_up(end: End) -> LookupOutcome | None:
        assert end.pod is not None
        pod = namespace_of(end.pod), name_of(end.pod)
        async with slots, NodeClient(controls[end.locations[0].node], lab.cluster.control) as node:
            return await node.probe_lookup(*pod, NAME, hosts_only=False, timeout_s=TIMEOUT_S)

    outcomes = await asyncio.gather(*map(look_up, ends))
    causes = {}
    for end, outcome in zip(ends, outcomes, strict=True):
        if outcome is None or outcome["error"]:
            causes[end] = await _cause(lab, end, outcome)
    return causes


async def unreliable_lookups(lab: Lab, matrix: Matrix) -> dict[End, str]:
    """Return the cause for each end of the input whose queries reach only some DNS pods."""
    causes = {}
    for end in lab.ends:
        if not (end.name and _tells_dns_pods_apart(lab, matrix, end)):
            continue
        if cause := await why_unreliable(lab, end):
            causes[end] = cause
    return causes


async def why_unreliable(lab: Lab, client: End) -> str:
    """Return why some of a client's queries to cluster DNS are lost; "" if all or none are."""
    if not uses_cluster_dns(client) or len(lab.dns_backends) < 2:
        return ""
    server = lab.blueprint.cluster["kubelet"]["clusterDNS"]
    query = flow(client.locations[0], server, port_number("udp", DNS_PORT))
    paths = (await lab.walk([query], lambda _: None))[query]
    failed = [path for path in paths if path.has_failed]
    if len(failed) in (0, len(paths)):
        return ""
    return await lab.cause(failed[0], Lookup(NAME, "dns", (), (), "timeout", (server,), ()))


def _tells_dns_pods_apart(lab: Lab, matrix: Matrix, client: End) -> bool:
    """Return whether a client reaches some of the DNS pods directly, but not all."""
    arrivals: set[bool] = set()
    for server, number in lab.dns_backends:
        if server is not None:
            arrivals.update(passage.open.has(number) for passage in matrix.between(client, server))
    return len(arrivals) > 1


def uses_cluster_dns(end: End) -> bool:
    """Return whether a pod queries cluster DNS, and not the name server of its node or its own."""
    policy = dig(end.pod, "spec", "dnsPolicy")
    if policy == "ClusterFirst":
        return not end.is_host
    return bool(policy == "ClusterFirstWithHostNet")


async def _cause(lab: Lab, end: End, outcome: LookupOutcome | None) -> str:
    """Explain a failed lookup by the pod's settings, or else by the path of its query."""
    if outcome is None:
        return "its container has not started"
    policy, servers = dig(end.pod, "spec", "dnsPolicy"), tuple(outcome["servers"])
    if end.is_host and policy == "ClusterFirst":
        return (
            "with hostNetwork, a pod uses cluster DNS only with dnsPolicy ClusterFirstWithHostNet"
        )
    if not policy.startswith("ClusterFirst"):
        return f"with dnsPolicy {policy}, it asks {', '.join(servers)} instead of cluster DNS"
    if outcome["error"] in UNANSWERED and address_or_none(servers[0]) is not None:
        query = flow(end.locations[0], servers[0], port_number("udp", DNS_PORT))
        lookup = Lookup(NAME, "dns", (), (), outcome["error"], servers, tuple(outcome["search"]))
        for path in (await lab.walk([query], lambda _: None))[query]:
            if path.has_failed:
                return await lab.cause(path, lookup)
    return f"the DNS lookup of {NAME} ends with {outcome['error']}"
