"""Asks a node's kube-proxy which setting keeps a connection to a Service from working."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.kubeproxy.configuration import FILE
from podwire.agents.kubeproxy.core.reasons import is_for, why_not_forwarded
from podwire.agents.kubeproxy.core.verdict import Connection, verdict
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.changes.received import received_journal
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.counterfactuals import named
from podwire.emulator.net.addr import format_ip, ip_version, parse_address
from podwire.emulator.net.faults import KUBE_PROXY
from podwire.emulator.net.stack.netfilter.conntrack import settings

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.kubeproxy.core.model import Backends
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig
    from podwire.agents.node.services import Services
    from podwire.agents.node.system_pods.edits import Edit
    from podwire.emulator.host.control.reasons import Question
    from podwire.emulator.net.addr import Prefix

# A remedy raises the conntrack limit directly on so many nodes.
MAX_RAISED: Final = 8


def proxy_reasons(services: Services, question: Question) -> Iterator[Reason]:
    """Yield the settings of kube-proxy, and then those of the Service, that explain a failure."""
    config, address = services.config, parse_address(question.address)
    proxier = services.proxiers.get(ip_version(address))
    if proxier is None or services.kubelet is None or config.name not in question.path:
        return
    # A kube-proxy that does not run has outdated endpoints.
    if not question.source or not services.units[KUBE_PROXY].gate.is_healthy:
        return
    node, system, root = proxier.node, services.system_pods, services.kernel.root
    edits = [*system.proxy_edits(node.version)] if system else []
    yield from _of_conntrack(services, edits)
    local = {each.ip for each in root.addrs(node.version)}
    source = parse_address(question.source)
    connection = Connection(source, address, question.port, question.protocol, local)
    # The first node on the way translates a Service's own addresses.
    outside = {each.name for each in config.topology.of_kind("client", "router", "gateway")}
    first = next(each for each in question.path if each not in outside)
    if first != config.name and not connection.is_local(address):
        return
    found = (each for each in services.kubelet.services.lister.list() if is_for(each, connection))
    if (service := next(found, None)) is None:
        return
    endpoints, name = proxier.endpoints(key_of(service)), named("Service", service)
    actual = verdict(service, endpoints, node, connection)
    for edit, other in edits:
        result = verdict(service, endpoints, other, connection)
        if result.is_forwarded and not actual.is_forwarded:
            so = f"kube-proxy does not forward connections to {name} at {format_ip(address)}"
            yield edit.reason("no-service-rule", so)
        elif result.is_forwarded and actual.is_masqueraded and not result.is_masqueraded:
            so = f"kube-proxy masquerades connections to {name}, and policies see a node's address"
            yield edit.reason("policy-masquerade", so)._replace(is_detail=True)
        elif actual.is_forwarded and result.is_masqueraded and not actual.is_masqueraded:
            so = (
                f"kube-proxy does not masquerade connections from {question.source} to {name}, "
                "and replies bypass the node that translated the request"
            )
            yield edit.reason("untranslated-reply", so)._replace(is_detail=True)
    pool = next((each for each in services.network_ranges if source in each), None)
    if pool and node.cluster_cidr and actual.is_masqueraded:
        corrected = replace(node, cluster_cidr=pool)
        if not verdict(service, endpoints, corrected, connection).is_masqueraded:
            yield _outside_cluster_cidr(services, node.cluster_cidr, pool, name)
    if not actual.is_forwarded:
        others = _nodes_of(services, endpoints.values())
        reason = why_not_forwarded(
            service, endpoints, node, connection, config.name, others, received_journal()
        )
        if reason:
            yield reason


def unknown_pod_ranges(services: Services) -> Iterator[Reason]:
    """Yield a reason for each IP family whose pools are all outside kube-proxy's range."""
    for version, proxier in services.proxiers.items():
        pools = [each for each in services.network_ranges if each.version == version]
        known = proxier.node.cluster_cidr
        if pools and known and not any(map(known.overlaps, pools)):
            yield _outside_cluster_cidr(services, known, pools[0], "Services")


def _outside_cluster_cidr(services: Services, known: Prefix, pool: Prefix, name: str) -> Reason:
    """Explain that kube-proxy takes the pods of a pool for clients outside the cluster."""
    cause = (
        f"The pods' range {pool} is outside kube-proxy's clusterCIDR {known}, so kube-proxy "
        f"masquerades their connections to {name}, and policies see a node's address."
    )
    remedy, commands = f"Use a pool within {known}, which is the cluster's podCIDR", []
    pods = services.system_pods
    if pods is not None and pods.last_start(proxy := pods.systems[0]):
        text = pods.config_map(proxy).get(FILE, "").replace(str(known), str(pool))
        patch = json.dumps({"data": {FILE: text}})
        target = f"configmap/{proxy.config_map}"
        remedy = f"Set clusterCIDR to {pool}, and restart kube-proxy"
        commands = [
            ["kubectl", "-n", proxy.namespace, "patch", target, "-p", patch],
            proxy.restart(),
        ]
    return Reason("policy-masquerade", cause, remedy, commands, is_detail=True)


def _of_conntrack(services: Services, edits: Iterable[tuple[Edit, NodeConfig]]) -> Iterator[Reason]:
    """Name the edit that lowered the limit; it applies even before kube-proxy's first sync."""
    limit, system = services.kernel.root.sysctl.get(settings.MAX, 0), services.system_pods
    for edit, other in edits:
        if system and _conntrack_limit(system.proxies[0]) == limit < _conntrack_limit(other):
            so = f"kube-proxy limits the conntrack table to {limit} entries, and it is full"
            # With a full table, a kubelet cannot learn of the restart.
            sysctl = "sysctl", "-w", f"{settings.MAX}={_conntrack_limit(other)}"
            nodes = services.config.nodes[:MAX_RAISED]
            first = [("podwire", "exec", each.name, "--", *sysctl) for each in nodes]
            reason = edit.reason("conntrack-full", so)
            yield reason._replace(commands=[*first, *edit.commands], is_detail=True)


def _conntrack_limit(node: NodeConfig) -> int:
    return dict(node.sysctls or ()).get(settings.MAX, 0)


def _nodes_of(services: Services, endpoints: Iterable[Backends]) -> list[str]:
    """Return the nodes to which the pod network routes endpoints."""
    ips = {parse_address(each.ip) for one in endpoints for each in one.every() if each.ready}
    wants = services.pods.wants() if services.pods else ()
    routes = [each for one in wants for each in one.routes]
    # A pod can have an address from another node's block, so the longest prefix decides.
    routes.sort(key=lambda each: each.route.dst.length, reverse=True)
    peers = set()
    for ip in ips:
        matching = (each.peer for each in routes if each.peer and ip in each.route.dst)
        if peer := next(matching, None):
            peers.add(services.links.name_of(peer))
    return [each.name for each in services.config.nodes if each.name in peers]
