"""Builds the ``NodeState`` that ``podwire diagnose``, ``trace`` and the map read."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.node.control import daemon_state, obstacles
from podwire.agents.node.control.blocked import blocked
from podwire.agents.node.control.kernel_state import brief_state, namespace_state
from podwire.agents.node.control.mismatches import mismatches
from podwire.emulator.net.faults import DNS_PODS

if TYPE_CHECKING:
    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_state import NodeState, PortImpairment
    from podwire.emulator.net.stack.kernel import Kernel


def inspect(name: str, kernel: Kernel, services: Services, *, brief: bool = False) -> NodeState:
    """Return the state of a node, without changing it; see ``NodeClient.inspect``."""
    wants, name_of = daemon_state.all_wants(services), services.links.name_of
    sessions = daemon_state.sessions_of(services, wants)
    links, host_ports = services.uplink.links, services.uplink.host_ports
    others = (kernel.netns(each) for each in kernel.netns_names() if each != kernel.root.name)
    return {
        "name": name,
        "enforces_policies": services.enforces_policies,
        "dns_port": _dns_port(kernel),
        "namespaces": [brief_state(kernel.root)]
        if brief
        else [namespace_state(ns) for ns in (kernel.root, *others)],
        "daemons": {unit.name: unit.state for unit in services.units.values()},
        "sessions": daemon_state.notable_sessions(sessions) if brief else sessions,
        "session_counts": daemon_state.count_sessions(sessions),
        "mismatches": mismatches(kernel.root, wants, name_of),
        "proxy": daemon_state.proxy_state(services, brief=brief),
        "subnets": daemon_state.subnets_of(kernel.root, services),
        "tunnels": daemon_state.tunnels_of(kernel.root, wants, name_of),
        "detours": {} if services.pods is None else {**services.pods.detours()},
        "blocked": blocked(services, kernel, links.machines, host_ports.node_ports),
        "daemon_faults": obstacles.daemon_faults(services),
        "links": obstacles.impaired_links(links),
        "misconfigurations": obstacles.misconfigurations(services),
    }


def _dns_port(kernel: Kernel) -> PortImpairment:
    applied = () if kernel.pod_impairments is None else kernel.pod_impairments.faults
    found = [each.impairment for each in applied if each.impairment.port and DNS_PODS in each.near]
    return {
        "loss": max((each.loss for each in found), default=0.0),
        "delay_s": sum(each.delay_s for each in found),
    }
