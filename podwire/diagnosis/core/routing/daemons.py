"""Finds the daemons that are stopped, down or slow, or whose DaemonSet has no pod on a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents import networks
from podwire.diagnosis.core.journal.daemon_journal import journal_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.obstacle import (
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    listed,
    on_node,
)
from podwire.diagnosis.core.reasons import with_commands
from podwire.diagnosis.core.routing.installation import lack_of
from podwire.diagnosis.core.routing.interfaces import failed_interfaces, has_lost_address
from podwire.diagnosis.core.routing.missing_network import (
    awaited_pods,
    pods_without_network,
)
from podwire.diagnosis.core.routing.registrations import how_to_register, is_unregistered
from podwire.diagnosis.core.views.places import is_router
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.reasons import Reason

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import DaemonFault, SystemPodState

# By ``DaemonFault.state``; the only other state is "slow".
_PREDICATES: Final = {
    "stopped": "is stopped",
    "crashed": "is down",
    "hung": "hangs",
    "no-pod": "has no running pod",
}
# What fails without a daemon, and the consequence in words.
_IMPACTS: Final = {
    "kube-proxy": (Breaks.SERVICES, "the node's rules do not follow Services and their endpoints"),
    "kubelet": (Breaks.KUBELET, "no pod starts there and the node becomes NotReady"),
    "speaker": (Breaks.ROUTES, "the node announces no LoadBalancer addresses"),
}
_IMPACT_OF_POD_NETWORK: Final = (Breaks.ROUTES, "the node's pod network is not kept up to date")
_IMPACT_ON_ROUTER: Final = (Breaks.ROUTES, "the router neither learns nor announces routes")


class _Fault(NamedTuple):
    """What the machines that share a finding have in common."""

    daemon: str
    state: str
    delay_s: float
    is_on_router: bool
    # Unless it was injected: the setting or file that is responsible, if known, and the remedy.
    setting: str = ""
    remedy: str = ""


def failed_daemons(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the daemons that do not work; machines with the same fault share an obstacle."""
    names_by_fault: dict[_Fault, list[str]] = {}
    awaited = awaited_pods(evidence)
    # Daemons bind IPv4 addresses, so IPv6 fails too on a node that has lost its IPv4 address.
    ipv4, without_ipv4 = (evidence.origin or evidence).of_version(4), set[str]()
    for name, node in evidence.nodes.items():
        if name in evidence.starting:
            continue
        not_installed = awaited[name]["daemons"] if name in awaited else ()
        kinds = {setting["kind"] for setting in node["misconfigurations"]}
        for report in node["daemon_faults"]:
            is_explained = bool(report["failure"]) and FindingKind.NO_FREE_SUBNET in kinds
            # The daemon cannot bind its socket, and restarts by itself once the address is back.
            is_explained |= report["has_last_words"] and has_lost_address(evidence, name)
            if not is_explained and report["has_last_words"] and has_lost_address(ipv4, name):
                is_explained = True
                without_ipv4.add(name)
            if report["daemon"] not in not_installed and not is_explained:
                names_by_fault.setdefault(_fault_of(evidence, name, report), []).append(name)
    for fault, names in names_by_fault.items():
        yield _obstacle(evidence, fault, names)
    if without_ipv4:
        yield from (each for each in failed_interfaces(ipv4) if each.nodes & without_ipv4)


def _fault_of(evidence: Evidence, name: str, report: DaemonFault) -> _Fault:
    fault = _Fault(report["daemon"], report["state"], report["delay_s"], is_router(evidence, name))
    if failure := report["failure"]:
        if report["has_last_words"]:
            remedy = f"Remove the cause of that error; {fault.daemon} then restarts by itself."
            return fault._replace(setting=f"it exits with '{failure}'", remedy=remedy)
        remedy = f"Repair or remove that file; {fault.daemon} then restarts by itself."
        return fault._replace(setting=f"it cannot use {failure}", remedy=remedy)
    if fault.state != "no-pod":
        return fault
    if is_unregistered(evidence, name):
        setting = "the Node object no longer exists"
        return fault._replace(setting=setting, remedy=how_to_register(name))
    reason = _why_no_pod(evidence, name, fault.daemon)
    if reason is None:
        remedy = Remedy("Check its DaemonSet and pods", "kubectl get daemonsets,pods -A -o wide")
        return fault._replace(remedy=remedy)
    remedy = with_commands(reason.remedy, reason.commands)
    return fault._replace(setting=reason.cause, remedy=remedy)


def _obstacle(evidence: Evidence, fault: _Fault, names: Sequence[str]) -> Obstacle:
    if len(names) == 1:
        problem = f"{names[0]}'s {fault.daemon} "
    else:
        problem = f"{fault.daemon} on {listed(names)} "
    problem += _PREDICATES.get(fault.state, f"is slow by {fault.delay_s:g} s")
    if fault.setting:
        problem += f", because {fault.setting}"

    breaks, consequence = _impact(evidence, fault)
    finding = about_machine(
        FindingKind.of(f"daemon-{fault.state}"),
        Depth.DAEMON,
        names[0],
        problem=problem,
        so=consequence,
        remedy=fault.remedy or _how_to_restore(fault, names),
    )
    pods = _explained_pods(evidence, fault, names)
    return Obstacle(finding, breaks, nodes=frozenset(names), daemon=fault.daemon, pods=pods)


def _impact(evidence: Evidence, fault: _Fault) -> tuple[Breaks, str]:
    """Return what a fault disrupts, and its consequence as a clause."""
    if fault.state == "slow":
        return Breaks.NOTHING, "changes take effect late"
    if fault.is_on_router:
        breaks, consequence = _IMPACT_ON_ROUTER
    else:
        breaks, consequence = _IMPACTS.get(fault.daemon, _IMPACT_OF_POD_NETWORK)
    if evidence.network and fault.daemon == networks.find(evidence.network).policy_unit:
        consequence = "the node's rules do not follow policies and pods"
    return breaks, consequence


def _how_to_restore(fault: _Fault, names: Sequence[str]) -> str:
    """Return the remedy that undoes ``systemctl stop`` or an injected fault."""
    commands = []
    for name in names[:MAX_REPAIRED]:
        if fault.state == "stopped":
            commands.append(on_node(name, [f"systemctl start {fault.daemon}"]))
        else:
            commands.append(str(suggest("heal", f"{name}/{fault.daemon}")))
    action = "Restore it on each node, as in" if len(names) > MAX_REPAIRED else "Restore it"
    return Remedy(action, *commands)


def _explained_pods(
    evidence: Evidence, fault: _Fault, names: Sequence[str]
) -> frozenset[tuple[str, str]]:
    """Return the namespaces and names of the system pods whose problems a fault explains."""
    if fault.state == "no-pod" and not fault.setting:
        # The pod's own problem, such as its image, is the cause, and needs its own finding.
        return frozenset()
    pods: set[tuple[str, str]] = set()
    for name in names:
        if system_pod := _system_pod(evidence, name, fault.daemon):
            pods.add((system_pod["namespace"], system_pod["pod"]))
            if system_pod["is_awaited"]:
                pods |= pods_without_network(evidence)
    return frozenset(pods)


def _system_pod(evidence: Evidence, name: str, daemon: str) -> SystemPodState | None:
    """Return the system pod that runs a daemon of a node, if there is one."""
    for system_pod in evidence.nodes[name]["system_pods"]:
        if daemon in system_pod["daemons"]:
            return system_pod
    return None


def _why_no_pod(evidence: Evidence, name: str, daemon: str) -> Reason | None:
    """Return the setting for which a daemon's pod does not run; its cause is a clause."""
    from podwire.agents.controllers.daemonset.reasons import why_absent, why_no_pod

    system_pod = _system_pod(evidence, name, daemon)
    if not system_pod:
        return None
    if system_pod["failure"]:
        # JSON has turned it into a list.
        return Reason(*system_pod["failure"])
    node = evidence.get("Node", system_pod["node"])
    if not node:
        return None
    daemon_set = evidence.get("DaemonSet", system_pod["name"], system_pod["namespace"])
    journal = journal_of(evidence)
    if daemon_set:
        return why_no_pod(daemon_set, node, journal)
    if lack := lack_of(evidence, system_pod):
        return Reason(FindingKind.DAEMON_NO_POD, lack.clause, lack.remedy)
    machine = min(each.name for each in evidence.topology.of_kind("node"))
    if deletion := why_absent(system_pod["namespace"], system_pod["name"], machine, journal):
        return deletion
    if system_pod["create"]:
        return Reason(
            kind=FindingKind.DAEMON_NO_POD,
            cause=f"DaemonSet {system_pod['namespace']}/{system_pod['name']} does not exist",
            remedy="Create it again",
            commands=[system_pod["create"]],
        )
    return None
