"""Finds the pods that the network plugin fails to connect."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.evidence import has_lost_sandbox
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    causing,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import last_warning
from podwire.emulator.diagnosis.core.obstacle import Breaks, Obstacle, listed
from podwire.emulator.diagnosis.core.routing import subnets
from podwire.emulator.diagnosis.core.routing.settings import remedy_for
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, pod_ips

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

# What the IPAM plugins say when their range is full.
_EXHAUSTED: Final = re.compile(r"no IP addresses available|No IPs available|Assigned 0 out of")


def unconnected_pods(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the nodes on which the network plugin fails to connect pods."""
    waiting: dict[tuple[str, bool], list[Object]] = {}
    for pod in evidence.all("Pod"):
        if _needs_sandbox(pod) and (message := _sandbox_error(pod, evidence)):
            group = pod["spec"].get("nodeName", ""), bool(_EXHAUSTED.search(message))
            waiting.setdefault(group, []).append(pod)
    for (node, is_full), pods in waiting.items():
        pods.sort(key=lambda pod: (namespace_of(pod), name_of(pod)))
        finding = (_no_free_address if is_full else _plugin_failure)(node, pods, evidence)
        reported = evidence.nodes[node]["misconfigurations"] if node in evidence.nodes else []
        for each in reported:
            if each["kind"] == FindingKind.NO_POD_NETWORK:
                finding = _finding(finding.kind, node, each["cause"], remedy_for(each), pods)
        keys = frozenset((namespace_of(pod), name_of(pod)) for pod in pods)
        yield Obstacle(finding, Breaks.NOTHING, frozenset([node]), pods=keys)


def _needs_sandbox(pod: Object) -> bool:
    return not is_deleting(pod) and (not pod_ips(pod) or has_lost_sandbox(pod))


def _sandbox_error(pod: Object, evidence: Evidence) -> str:
    return " ".join(last_warning(pod, evidence, "FailedCreatePodSandBox").split())


def _no_free_address(node: str, pods: Sequence[Object], evidence: Evidence) -> Finding:
    if exhausted := subnets.exhausted_range(evidence):
        if sharing := subnets.describe_sharing(exhausted, node):
            return with_effect(sharing, f"{_fate(pods)}.")
        cause = f"{node} has no free pod address and cannot claim a subnet: {exhausted.summary}."
        remedy = subnets.remedy_for_waiting(exhausted, pods)
    else:
        own = evidence.nodes[node]["subnets"] if node in evidence.nodes else []
        pool = f"subnet {own[0]}" if len(own) == 1 else "address pool"
        cause = f"{node}'s {pool} has no free address."
        remedy = "Delete pods or move them to other nodes, or use larger subnets or pools."
    return _finding(FindingKind.NO_FREE_ADDRESS, node, cause, remedy, pods)


def _plugin_failure(node: str, pods: Sequence[Object], evidence: Evidence) -> Finding:
    describe = Command("kubectl describe pod", ("-n", namespace_of(pods[0]), name_of(pods[0])))
    cause, remedy = f"{node}'s network plugin fails", f"Read the plugin's error: {describe}"
    finding = _finding(FindingKind.NO_POD_NETWORK, node, cause, remedy, pods)
    error = _sandbox_error(pods[0], evidence).rpartition("(add): ")[2]
    return causing(replace(finding, depth=Depth.WORKLOAD), f"{finding.consequence}: {error}")


def _finding(
    kind: FindingKind, node: str, cause: str, remedy: str, pods: Sequence[Object]
) -> Finding:
    effects = tuple(
        f"Pod {name_of(pod)} has lost the address {pod_ips(pod)[0]}, which its status still shows."
        for pod in pods
        if pod_ips(pod)
    )
    about = Subject("Machine", node)
    finding = Finding(kind, Depth.CONFIGURATION, cause, remedy, about, effects, node)
    return causing(finding, _fate(pods))


def _fate(pods: Sequence[Object]) -> str:
    names = listed([name_of(pod) for pod in pods], "pods")
    if any(map(pod_ips, pods)):
        return f"{names} cannot start"
    return f"{names} {'stay' if pods[1:] else 'stays'} in ContainerCreating"
