"""Finds that the user has yet to install a pod network, or has installed one that cannot run."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.pod_network.installations import images_of, networks_of, running_of
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.reasons import with_commands
from podwire.diagnosis.core.routing.installation import lack_of, other_manifests
from podwire.diagnosis.core.services.containers import container_statuses
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import SystemPodState


def awaited_pods(evidence: Evidence) -> dict[str, SystemPodState]:
    """Return the network's system pod of each node that waits for the installation."""
    return {
        name: pod
        for name, node in evidence.nodes.items()
        for pod in node["system_pods"]
        if pod["is_awaited"] and not _is_created(evidence, pod)
    }


def _is_created(evidence: Evidence, pod: SystemPodState) -> bool:
    running = running_of(evidence.network, [pod])
    named = (each for each in evidence.all("DaemonSet") if name_of(each) == pod["name"])
    return any(not [*running.reasons(each)] for each in named)


def missing_network(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield one obstacle for all nodes; it names a manifest that was applied in vain."""
    if not (pods := awaited_pods(evidence)):
        return
    pod = next(iter(pods.values()))
    problem, action = f"The pod network {evidence.network} is not installed", "Apply its manifest"
    if pod["alternatives"]:
        problem = "No pod network is installed"
        action = f"Apply the manifest of {evidence.network}{other_manifests(pod)}"
    cause = f"{problem}, so the nodes are NotReady and only pods with hostNetwork can start."
    remedy: str = with_commands(action, [["kubectl", "apply", "-f", pod["manifest"]]])
    if lack := lack_of(evidence, pod):
        cause, remedy = f"{cause} {capitalized(lack.clause)}.", lack.remedy
    running = running_of(evidence.network, [pod])
    in_vain = (each for found in evidence.all("DaemonSet") for each in running.reasons(found))
    if reason := next(in_vain, None):
        cause += f" {reason.cause} {reason.remedy}."
    finding = Finding(
        FindingKind.NETWORK_NOT_INSTALLED,
        Depth.DAEMON,
        cause,
        remedy,
        Subject("Network", evidence.network),
    )
    pending = pods_without_network(evidence).union(*(x.pods for x in _stalled_manifests(evidence)))
    yield Obstacle(finding, Breaks.ROUTES | Breaks.PODS, frozenset(pods), pods=pending)


def stalled_manifests(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield each DaemonSet whose pods cannot start because the cluster does not run its network."""
    if not awaited_pods(evidence):  # ``missing_network`` then names it
        yield from _stalled_manifests(evidence)


def _stalled_manifests(evidence: Evidence) -> Iterator[Obstacle]:
    running = running_of(evidence.network, all_system_pods(evidence))
    for daemon_set in evidence.all("DaemonSet"):
        for reason in running.reasons(daemon_set):
            if pods := _stalled_pods(evidence, daemon_set):
                subject = Subject("DaemonSet", name_of(daemon_set), namespace_of(daemon_set))
                kind = FindingKind.NETWORK_IDLE
                finding = Finding(kind, Depth.CONFIGURATION, reason.cause, reason.remedy, subject)
                yield Obstacle(finding, Breaks.NOTHING, frozenset(), pods=pods)


def _stalled_pods(evidence: Evidence, daemon_set: Object) -> frozenset[tuple[str, str]]:
    """Return those of a DaemonSet and, if its network is not the cluster's, of its controllers."""
    networks = networks_of(images_of(daemon_set))

    def is_stalled(pod: Object) -> bool:
        if not _cannot_start(pod):
            return False
        if evidence.network in networks:
            is_owned = (controller_of(pod) or {}).get("uid") == dig(daemon_set, "metadata", "uid")
            return is_owned and any(each["manifest"] for each in all_system_pods(evidence))
        images = (str(each.get("image")) for each in items(pod, "spec", "containers"))
        return networks_of(images) == networks

    return frozenset((namespace_of(x), name_of(x)) for x in evidence.all("Pod") if is_stalled(x))


def _cannot_start(pod: Object) -> bool:
    """Return whether a pod waits to start; one that ran under another network stays Running."""
    reasons = (dig(each, "state", "waiting", "reason") for each in container_statuses(pod))
    return dig(pod, "status", "phase") == "Pending" or "CreateContainerConfigError" in reasons


def all_system_pods(evidence: Evidence) -> list[SystemPodState]:
    """Return what each node reports about the pods that run its daemons."""
    return [each for node in evidence.nodes.values() for each in node["system_pods"]]


def pods_without_network(evidence: Evidence) -> frozenset[tuple[str, str]]:
    """Return the unfinished pods that need the pod network, if no node has started it."""
    is_awaited = [each["is_awaited"] for each in all_system_pods(evidence) if each["manifest"]]
    if not (is_awaited and all(is_awaited)):
        return frozenset()
    return frozenset(
        (namespace_of(pod), name_of(pod))
        for pod in evidence.all("Pod")
        if dig(pod, "status", "phase") in ("Pending", "Running")
        and not pod["spec"].get("hostNetwork")
    )
