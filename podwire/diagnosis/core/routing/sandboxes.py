"""Finds the pods that the network plugin fails to connect.

A pod's *sandbox* is its network namespace.  While the kubelet cannot create one, the pod stays in
ContainerCreating, and its events have the plugin's error.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.evidence import has_lost_sandbox
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    causing,
    with_effect,
)
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle, listed
from podwire.diagnosis.core.routing import cni_files, subnets
from podwire.diagnosis.core.routing.settings import finding_for, remedy_for
from podwire.diagnosis.core.views.objects import events_of, last_warning, machine_of
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import (
    condition_of,
    dig,
    is_true,
    name_of,
    namespace_of,
)
from podwire.emulator.kube.client.meta import is_deleting, pod_ips
from podwire.emulator.net.faults import KUBE_PROXY

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import Misconfigured
    from podwire.emulator.kube.changes.undo import Undo

_SANDBOX_FAILED: Final = "FailedCreatePodSandBox"
# The errors of the IPAM plugins when their range is full.
_EXHAUSTED: Final = re.compile(r"no IP addresses available|No IPs available|Assigned 0 out of")


def unconnected_pods(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield an obstacle for each node on which the network plugin fails to connect pods."""
    for node, state in evidence.nodes.items():
        if state["cni_error"]:
            problem = f"{node} cannot read its CNI configuration ({state['cni_error']})"
            remedy: str = Remedy(
                "Correct that file, or remove it if you added it, in", suggest("shell", node)
            )
            yield _not_ready(node, problem, remedy, evidence)
        elif state["missing_cni_file"]:
            problem = f"{node} has no CNI configuration ({state['missing_cni_file']} is missing)"
            remedy = f"Restore that file, or reboot {node}, which installs it again."
            yield _not_ready(node, problem, remedy, evidence)
        if setting := _reported(FindingKind.NO_FREE_SUBNET, node, evidence):
            finding = finding_for(setting, node, evidence.network)
            unready = _unready_pods(node, evidence)
            yield Obstacle(finding, Breaks.ROUTES | Breaks.PODS, frozenset([node]), pods=unready)

    waiting: dict[tuple[str, bool], list[Object]] = {}
    for pod in evidence.all("Pod"):
        if _needs_sandbox(pod) and (error := _sandbox_error(pod, evidence)):
            node = pod["spec"].get("nodeName", "")
            is_exhausted = bool(_EXHAUSTED.search(error))
            waiting.setdefault((node, is_exhausted), []).append(pod)

    explained = {node for node, state in evidence.nodes.items() if state["cni_error"]}
    for obstacle in _foreign_files(evidence):
        explained |= obstacle.nodes
        yield obstacle

    for (node, is_exhausted), pods in waiting.items():
        if machine_of(node, evidence) in explained:
            continue
        pods.sort(key=_key)
        if is_exhausted:
            finding = _no_free_address(node, pods, evidence)
        else:
            finding = _plugin_failure(node, pods, evidence)
        if setting := _reported(FindingKind.CALICO_NODE_MISSING, node, evidence):
            finding = finding_for(setting, node, evidence.network)
        elif setting := _reported(FindingKind.NO_POD_NETWORK, node, evidence):
            finding = _finding(finding.kind, node, setting["cause"], remedy_for(setting), pods)
        yield Obstacle(finding, Breaks.NOTHING, frozenset([node]), pods=frozenset(map(_key, pods)))


def check_cni_files(evidence: Evidence) -> Iterator[Finding]:
    """Yield a note for each foreign CNI configuration that does no known harm."""
    faulty = {obstacle.finding.node for obstacle in _foreign_files(evidence)}
    return cni_files.note_foreign_files(evidence, faulty)


def _foreign_files(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield an obstacle for each foreign CNI configuration that fails to connect pods."""
    for node, state in evidence.nodes.items():
        if state["foreign_cni"] is None:
            continue
        errors = {
            _key(pod): error.rpartition("(add): ")[2]
            for pod in evidence.all("Pod")
            if machine_of(pod["spec"].get("nodeName", ""), evidence) == node
            and _needs_sandbox(pod)
            and (error := _sandbox_error(pod, evidence))
        }
        example = errors[min(errors)] if errors else ""
        if _EXHAUSTED.search(example):
            continue  # A full range has its own kind of finding.
        if obstacle := cni_files.foreign_file_obstacle(node, example, evidence):
            yield replace(obstacle, pods=frozenset(errors))


def _not_ready(node: str, problem: str, remedy: str, evidence: Evidence) -> Obstacle:
    """Return the obstacle of a node that is NotReady, whether or not a pod is waiting there."""
    finding = about_machine(
        FindingKind.NO_POD_NETWORK,
        Depth.CONFIGURATION,
        node,
        problem=problem,
        so="the node is NotReady and connects no new pod",
        remedy=remedy,
    )
    return Obstacle(finding, Breaks.NOTHING, frozenset([node]), pods=_unready_pods(node, evidence))


def _unready_pods(node: str, evidence: Evidence) -> frozenset[tuple[str, str]]:
    return frozenset(
        _key(pod)
        for pod in evidence.all("Pod")
        if machine_of(pod["spec"].get("nodeName", ""), evidence) == node
        and not is_true(pod, "Ready")
    )


def _key(pod: Object) -> tuple[str, str]:
    return namespace_of(pod), name_of(pod)


def _needs_sandbox(pod: Object) -> bool:
    return not is_deleting(pod) and (not pod_ips(pod) or has_lost_sandbox(pod))


def _sandbox_error(pod: Object, evidence: Evidence) -> str:
    """Return the latest error of the creation of a pod's sandbox on one line, or ""."""
    return " ".join(last_warning(pod, evidence, _SANDBOX_FAILED).split())


def _reported(kind: FindingKind, node: str, evidence: Evidence) -> Misconfigured | None:
    """Return the last misconfiguration of a kind that a node reports."""
    if node not in evidence.nodes:
        return None
    for setting in reversed(evidence.nodes[node]["misconfigurations"]):
        if setting["kind"] == kind:
            return setting
    return None


def _no_free_address(node: str, pods: Sequence[Object], evidence: Evidence) -> Finding:
    exhausted = subnets.exhausted_range(evidence)
    if exhausted is None:
        own_subnets = evidence.nodes[node]["subnets"] if node in evidence.nodes else []
        pool = f"subnet {own_subnets[0]}" if len(own_subnets) == 1 else "address pool"
        cause = f"{node}'s {pool} has no free address."
        remedy = "Delete pods or move them to other nodes, or use larger subnets or pools."
    elif sharing := subnets.describe_sharing(exhausted, node):
        return with_effect(sharing, f"{_consequence(pods)}.")
    else:
        cause = f"{node} has no free pod address and cannot claim a subnet: {exhausted.summary}."
        remedy = subnets.remedy_for_waiting(exhausted, pods)
    return _finding(FindingKind.NO_FREE_ADDRESS, node, cause, remedy, pods)


def _plugin_failure(node: str, pods: Sequence[Object], evidence: Evidence) -> Finding:
    example = pods[0]
    describe = Command("kubectl describe pod", ("-n", namespace_of(example), name_of(example)))
    cause, remedy = f"{node}'s network plugin fails", Remedy("Read the plugin's error", describe)
    if (starter := _started_since_failures(node, pods, evidence)) is not None:
        cause = f"{node}'s network plugin failed before {name_of(starter)} was ready"
        remedy = Remedy("Wait for the kubelet's next attempt, then check the pod", describe)
    finding = _finding(FindingKind.NO_POD_NETWORK, node, cause, remedy, pods)
    # The runtime puts its own text, which ends with "failed (add): ", before the plugin's.
    error = _sandbox_error(example, evidence).rpartition("(add): ")[2]
    if undo := _deleted_pool(error, evidence):
        cause = f"{undo.clause}, but pods on {node} still request their addresses from it."
        remedy = by_undoing(undo, "Undo that change")
        return _finding(FindingKind.NO_POD_NETWORK, node, cause, remedy, pods)
    return causing(replace(finding, depth=Depth.WORKLOAD), f"{finding.consequence}: {error}")


def _started_since_failures(node: str, pods: Sequence[Object], evidence: Evidence) -> Object | None:
    """Return the network's pod on a node if it became ready after the last attempts of ``pods``.

    The CNI configuration outlives a network's pod, so the kubelet does not wait for the next one.
    """
    if (state := evidence.nodes.get(machine_of(node, evidence))) is None:
        return None
    events = (each for pod in pods for each in events_of(pod, evidence, _SANDBOX_FAILED))
    failed_at = max(each.get("lastTimestamp") or "" for each in events)
    for system in state["system_pods"]:
        pod = evidence.get("Pod", system["pod"], system["namespace"])
        if pod and KUBE_PROXY not in system["daemons"] and is_true(pod, "Ready"):
            ready_at = dig(condition_of(pod, "Ready"), "lastTransitionTime") or ""
            return pod if "" < failed_at <= ready_at else None
    return None


def _deleted_pool(error: str, evidence: Evidence) -> Undo | None:
    """Return the undo of the deletion of Calico's IPPool whose name or range an error has."""
    words = set(re.findall(r'[^\s"()]+', error))
    pools = search(evidence).deletions().of_kinds("IPPool")
    return pools.first(
        lambda undo: f'pool "{undo.key.name}"' in error or dig(undo.result, "spec", "cidr") in words
    )


def _finding(
    kind: FindingKind, node: str, cause: str, remedy: str, pods: Sequence[Object]
) -> Finding:
    """Return a finding about a node whose consequence is that these pods wait."""
    effects = []
    for pod in pods:
        if addresses := pod_ips(pod):
            lost = f"Pod {name_of(pod)} has lost the address {addresses[0]}"
            effects.append(f"{lost}, which its status still shows.")
    finding = Finding(
        kind,
        Depth.CONFIGURATION,
        cause=cause,
        remedy=remedy,
        subject=Subject("Machine", node),
        effects=tuple(effects),
        node=node,
    )
    return causing(finding, _consequence(pods))


def _consequence(pods: Sequence[Object]) -> str:
    """Return a clause on pods that wait; one that has run before is not in ContainerCreating."""
    names = listed([name_of(pod) for pod in pods], "pods")
    if any(map(pod_ips, pods)):
        return f"{names} cannot start"
    verb = "stays" if len(pods) == 1 else "stay"
    return f"{names} {verb} in ContainerCreating"
