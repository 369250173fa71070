"""Reads what obstructs a node: failed daemons, impaired links and bad settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from podwire.agents.node.services import Services
    from podwire.agents.node_base.links import Links
    from podwire.emulator.host.control.node_state import (
        DaemonFault,
        ImpairedLink,
        Misconfigured,
        SystemPodState,
    )


def daemon_faults(services: Services) -> list[DaemonFault]:
    """Return the daemons that are not running, hang or are slow."""
    found: list[DaemonFault] = []
    programs = services.faults.programs
    for name, unit in services.units.items():
        if unit.gate.is_healthy or name in programs.unused:
            continue
        if name in programs.held and not programs.is_crashed(name):
            state = "no-pod"
        elif unit.gate.is_dead:
            state = "stopped" if unit.is_stopped else "crashed"
        else:
            state = "slow" if unit.gate.is_open else "hung"
        delay_s = 0.0 if unit.fault is None else unit.fault.delay_s
        found.append(
            {
                "daemon": name,
                "state": state,
                "delay_s": delay_s,
                "failure": unit.failure,
                "has_last_words": bool(unit.failure) and unit.has_last_words,
            }
        )
    return found


def impaired_links(links: Links) -> list[ImpairedLink]:
    """Return the impairments of the NIC, each with the machines that it applies to."""
    found: dict[str, ImpairedLink] = {}
    for address, impairment in links.faults().items():
        effect = impairment.describe()
        delays = impairment.loss < 100 and bool(impairment.delay_s or impairment.jitter_s)
        link = found.setdefault(
            effect, {"peers": [], "effect": effect, "loss": impairment.loss, "delays": delays}
        )
        link["peers"].append(links.machines[parse_address(address)])
    return list(found.values())


def link_problems(services: Services) -> dict[str, str]:
    """Return the problems that the pod network reports, except those that the topology has."""
    topology, own = services.config.topology, services.config.name
    problems = {}
    for peer, problem in () if services.pods is None else services.pods.link_problems().items():
        has_loss = any(each.loss for each in topology.impairments(own, peer))
        if topology.has_two_way_link(own, peer) and not (has_loss and problem == "lossy"):
            problems[peer] = problem
    return problems


def misconfigurations(services: Services) -> list[Misconfigured]:
    """Return the settings that the pod network and MetalLB's speaker consider unworkable."""
    found = [] if services.pods is None else [*services.pods.misconfigurations()]
    if found and services.system_pods is not None:
        from podwire.agents.node.system_pods.explanations import with_edit

        found = [with_edit(services.system_pods, each) for each in found]
    if services.bgp_speaker is not None:
        found += services.bgp_speaker.misconfigurations(
            services.config.name, services.config.topology
        )
    lists = ("peers", "command", "restart", "further_commands")
    return [
        cast("Misconfigured", each._asdict() | {name: [*getattr(each, name)] for name in lists})
        for each in found
    ]


def system_pods(services: Services) -> list[SystemPodState]:
    """Return the state of each system pod."""
    if (pods := services.system_pods) is None:
        return []
    from podwire.agents.node.system_pods.explanations import state_of

    proxy, *others = (state_of(pods, each, services.config) for each in pods.systems)
    if services.network_ranges and proxy["pod"]:
        from podwire.agents.node.control.failures.proxy_reasons import unknown_pod_ranges

        proxy["overruled"] = [*proxy["overruled"], *unknown_pod_ranges(services)]
    return [proxy, *others]
