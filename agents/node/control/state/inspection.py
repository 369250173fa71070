"""Builds the ``NodeState`` that ``podwire diagnose``, ``trace`` and the map read."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.node.control.firewall.needed_traffic import blocked
from podwire.agents.node.control.state import daemon_state, health
from podwire.agents.node.control.state.dns_state import resolvers
from podwire.agents.node.control.state.kernel_state import brief_state, namespace_state
from podwire.agents.node.control.state.member_list import member_list
from podwire.agents.node.control.state.missing_state import mismatches
from podwire.agents.node.control.state.unwanted_state import deviations
from podwire.agents.node.control.state.versions import wants_of_version
from podwire.agents.node.listeners import real_listeners
from podwire.emulator.net.faults import DNS_PODS
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_state import (
        NamespaceState,
        NodeState,
        PortImpairment,
        VersionState,
    )
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs


def inspect(name: str, kernel: Kernel, services: Services, *, brief: bool, lean: bool) -> NodeState:
    """Return the state of a node, without changing it; see ``NodeClient.inspect``."""
    wants, families = daemon_state.all_wants(services), services.config.families
    kubelet, cni = services.kubelet, services.cni
    if cni:
        wants += cni.wants()
    versions = {
        str(version): _of_version(kernel, services, wants, version, brief=brief, lean=lean)
        for version in families
    }
    return {
        **versions[str(families[0])],
        "name": name,
        "enforces_policies": services.enforces_policies,
        "dns_port": _dns_port(kernel),
        "resolvers": resolvers(kubelet),
        "pod_names": _pod_names(kernel, services),
        "daemons": {unit.name: unit.state for unit in services.used_units()},
        "proxy": daemon_state.proxy_state(services, brief=brief),
        "detours": {} if services.pods is None else {**services.pods.detours()},
        "detour_reasons": {} if services.pods is None else {**services.pods.detour_reasons()},
        "link_problems": health.link_problems(services),
        "daemon_faults": health.daemon_faults(services),
        "links": health.impaired_links(services.uplink.links),
        "misconfigurations": health.misconfigurations(services),
        "system_pods": health.system_pods(services),
        "shared_settings": [each.shared for each in wants if each.shared],
        "balancer": daemon_state.balancer_settings(services),
        "versions": versions if 6 in families else {},
        "pod_ranges": [*map(str, services.network_ranges)],
        "servers": daemon_state.emulated_servers(services),
        "address_routing": next(
            (each.address_routing for each in wants if each.address_routing), None
        ),
        "member_list": member_list(services, wants),
        "cluster_domain": kubelet.config.cluster_domain if kubelet else "",
        "cni_error": kubelet.cni_error() if kubelet else None,
        "foreign_cni": cni.foreign_conf() if kubelet and cni else None,
        "missing_cni_file": cni.missing_file() if kubelet and cni else None,
        "missing_name_server": _missing_name_server(services),
        "history": None,
    }


def _missing_name_server(services: Services) -> str:
    kubelet = services.kubelet
    if kubelet is None or parse_resolv_conf(kubelet.config.read_resolv_conf()).nameservers:
        return ""
    return services.config.name_server


def _pod_names(kernel: Kernel, services: Services) -> dict[str, str]:
    names = {}
    for worker in services.kubelet.workers.values() if services.kubelet else ():
        if worker.sandbox is not None and worker.sandbox.ns is not kernel.root:
            names[worker.sandbox.ns.name] = worker.pod.name
    return names


def _of_version(
    kernel: Kernel,
    services: Services,
    declared: Sequence[Wants],
    version: int,
    *,
    brief: bool,
    lean: bool,
) -> VersionState:
    is_plain = services.config.families == (4,)
    wants = declared if is_plain else [wants_of_version(each, version) for each in declared]
    name_of, uplink = services.links.name_of, services.uplink
    sessions = daemon_state.sessions_of(services, wants)
    listed = [each for each in sessions if not each["up"]] if lean else sessions
    others = (kernel.netns(each) for each in kernel.netns_names() if each != kernel.root.name)
    subnets = daemon_state.subnets_of(kernel.root, services)
    machines, node_ports = uplink.links.machines, uplink.host_ports.node_ports
    return {
        "namespaces": [brief_state(kernel.root, version)]
        if brief
        else [_namespace(ns, services, declared, version, lean) for ns in (kernel.root, *others)],
        "sessions": daemon_state.notable_sessions(listed) if brief else listed,
        "session_counts": daemon_state.count_sessions(sessions),
        "mismatches": mismatches(kernel.root, wants, name_of, declared),
        "subnets": [each for each in subnets if (":" in each) == (version == 6)],
        "tunnels": daemon_state.tunnels_of(kernel.root, wants, name_of),
        "blocked": blocked(services, kernel, machines, node_ports, sessions, version),
    }


def _namespace(
    ns: NetNs, services: Services, wants: Sequence[Wants], version: int, lean: bool
) -> NamespaceState:
    state = namespace_state(ns, version, lean=lean)
    state["deviations"] = deviations(ns, wants if ns is ns.kernel.root else (), version)
    state["listeners"] += real_listeners(services.host_namespace_of(ns))
    return state


def _dns_port(kernel: Kernel) -> PortImpairment:
    applied = () if kernel.pod_impairments is None else kernel.pod_impairments.faults
    found = [each.impairment for each in applied if each.impairment.port and DNS_PODS in each.near]
    return {
        "loss": max((each.loss for each in found), default=0.0),
        "delay_s": sum(each.delay_s for each in found),
    }
