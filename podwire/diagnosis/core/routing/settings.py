"""Finds settings of the pod network that cannot work, differ between nodes, or have no effect."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.agents.pod_network.config_maps import unapplied
from podwire.agents.pod_network.installations import ignored_setting, without_effect
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import command_line
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    remedy_in,
)
from podwire.diagnosis.core.model.obstacle import MAX_REPAIRED, Breaks, Obstacle, listed
from podwire.diagnosis.core.reasons import finding_of, with_commands
from podwire.diagnosis.core.routing.added_addresses import (
    nodes_without_route,
    what_takes,
)
from podwire.diagnosis.core.routing.interfaces import renumbering
from podwire.diagnosis.core.routing.lost_paths import LostPaths
from podwire.diagnosis.core.routing.missing_network import all_system_pods, stalled_manifests
from podwire.diagnosis.core.routing.operator import operator_notes
from podwire.diagnosis.core.routing.relevance import has_all_sessions
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.changes.records import ObjectKey
from podwire.emulator.net.faults import BIRD

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Misconfigured, Mismatch, SystemPodState
    from podwire.emulator.kube.changes.undo import Undo


def misconfigurations(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the settings that nodes report; obstacles with the same cause have equal findings."""
    paths = {x: LostPaths(evidence.of_version(x), _announced(evidence, x)) for x in (4, 6)}
    for name, node in evidence.nodes.items():
        for setting in node["misconfigurations"]:
            if setting["kind"] == FindingKind.NO_POD_NETWORK:
                continue  # It counts only while pods are waiting; see ``sandboxes.py``.
            if setting["kind"] == FindingKind.NO_FREE_SUBNET:
                continue  # It also explains the waiting pods; see ``sandboxes.py``.
            if setting["kind"] == FindingKind.CALICO_NODE_MISSING:
                yield from _missing_calico_node(setting, name, evidence)
                continue
            if not setting["needs_failed_session"]:
                breaks = Breaks.ROUTES | Breaks.PODS
            elif has_all_sessions(node):
                continue
            else:
                breaks = Breaks.ROUTES
            peers, finding = setting["peers"], finding_for(setting, name, evidence.network)
            deviations: list[Mismatch] = []
            if address := setting["unless_routed_to"]:
                peers = nodes_without_route(evidence, name, address, peers)
                if not peers:
                    continue
                is_choice = finding.kind == FindingKind.WRONG_INTERFACE
                if is_choice and (faults := paths[version_of(address)].explain(name, peers)):
                    yield from faults
                    continue
                if rival := what_takes(evidence, name, address, peers):
                    finding = replace(finding, cause=f"{finding.cause} {rival}")
                elif not is_choice and (lost := renumbering(evidence, name, address)):
                    # A restart would adopt the new address, but leave the Node with the old one.
                    advice = "Restore the address that the cluster file gives it"
                    remedy = remedy_in(lost.finding).with_advice(advice)
                    finding, deviations = replace(finding, remedy=remedy), lost.deviations
                # The sessions of a node with its routers depend on the address too.
                peers += [each.name for each in evidence.topology.of_kind("router")]
            nodes = frozenset([name])
            yield Obstacle(finding, breaks, nodes, frozenset(peers), deviations=deviations)


def _announced(evidence: Evidence, version: int) -> dict[str, str]:
    """Return the address of each node whose daemon has chosen one that others may not reach."""
    return {
        name: address
        for name, node in evidence.nodes.items()
        for setting in node["misconfigurations"]
        if setting["kind"] == FindingKind.WRONG_INTERFACE
        and (address := setting["unless_routed_to"])
        and version_of(address) == version
    }


def _missing_calico_node(
    setting: Misconfigured, name: str, evidence: Evidence
) -> Iterator[Obstacle]:
    """Yield the obstacle, which also explains why the node's calico-node pod is not ready."""
    node_name = evidence.node_names.get(name) or name
    if "Node" in evidence.objects and not evidence.get("Node", node_name):
        return  # It was deleted with the Kubernetes Node, whose finding has the remedy for both.
    system_pods = evidence.nodes[name]["system_pods"]
    pods = frozenset(
        (each["namespace"], each["pod"]) for each in system_pods if BIRD in each["daemons"]
    )
    finding = finding_for(setting, name, evidence.network)
    yield Obstacle(finding, Breaks.ROUTES | Breaks.PODS, frozenset([name]), pods=pods)


def finding_for(setting: Misconfigured, reporter: str, network: str) -> Finding:
    """Return the finding for a setting that a node reports."""
    if setting["is_local"]:
        subject, node = Subject("Machine", reporter), reporter
    else:
        subject, node = Subject("Network", network), ""
    return Finding(
        FindingKind.of(setting["kind"]),
        Depth.CONFIGURATION,
        cause=setting["cause"],
        remedy=remedy_for(setting),
        subject=subject,
        node=node,
    )


def remedy_for(setting: Misconfigured) -> str:
    """Return the remedy of a reported setting, with its commands."""
    commands = setting["command"], *setting["further_commands"], setting["restart"]
    return with_commands(setting["remedy"], [command for command in commands if command])


def disagreements(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the first setting of each daemon that differs between nodes, although it must not."""
    # The nodes that have each value, by daemon and setting.
    by_daemon: dict[str, dict[str, dict[str, list[str]]]] = {}
    # An ordered set, because all nodes report the command that edits the shared configuration.
    repairs: dict[tuple[str, ...], None] = {}
    for name, node in evidence.nodes.items():
        for shared in node["shared_settings"]:
            for command in shared["repair"]:
                repairs[tuple(command)] = None
            for setting, value in shared["values"].items():
                by_setting = by_daemon.setdefault(shared["daemon"], {})
                by_setting.setdefault(setting, {}).setdefault(value, []).append(name)

    for daemon, by_setting in by_daemon.items():
        for setting, nodes_by_value in by_setting.items():
            if len(nodes_by_value) > 1:
                obstacle = _disagreement(daemon, setting, nodes_by_value, list(repairs))
                if setting.endswith("Port") and repairs:
                    obstacle = _with_former_port(obstacle, nodes_by_value, evidence)
                yield obstacle
                break


def _with_former_port(obstacle: Obstacle, ports: Collection[str], evidence: Evidence) -> Obstacle:
    """Let the nodes agree on the port from before an edit of their ConfigMap, if there was one.

    The former port is known to be open.  A firewall may drop the new one, and the nodes that adopt
    it would then lose the peers that they still have.
    """
    pods = all_system_pods(evidence)
    config_maps = {Subject("ConfigMap", pod["config_map"], pod["namespace"]) for pod in pods}

    def has_set_port(undo: Undo) -> bool:
        new, old = (str(dig(each, "data")) for each in (undo.current, undo.result))
        return any(port in new and port not in old for port in ports)

    undo = search(evidence).about(*config_maps).without_creations().first(has_set_port)
    if undo is None:
        return obstacle
    advice = "Return to the former port (to keep the new one, open it on all nodes, and restart)"
    restarts = remedy_in(obstacle.finding).commands
    remedy = Remedy(advice, command_line(undo), *restarts, purpose="undo")
    return replace(obstacle, finding=replace(obstacle.finding, remedy=remedy))


def _disagreement(
    daemon: str,
    setting: str,
    nodes_by_value: Mapping[str, Sequence[str]],
    repairs: Sequence[Sequence[str]],
) -> Obstacle:
    """Return the obstacle between the nodes with the rarest value of a setting and the others."""
    values = sorted(nodes_by_value, key=lambda value: len(nodes_by_value[value]))
    minority = nodes_by_value[values[0]]
    others: set[str] = set()
    for value in values[1:]:
        others.update(nodes_by_value[value])

    uses = [f"{value} on {listed(nodes_by_value[value])}" for value in values]
    remedy = "Make all nodes agree"
    if any("etcdctl" in command for command in repairs):
        remedy += " on the cluster file's configuration, which removes all edits of it in etcd"
    finding = about_machine(
        FindingKind.TUNNEL_MISMATCH,
        Depth.CONFIGURATION,
        minority[0],
        problem=f"{daemon} runs with {setting} {', but '.join(uses)}",
        so="the pods of these nodes cannot communicate",
        remedy=with_commands(remedy, repairs[:MAX_REPAIRED]),
    )
    return Obstacle(finding, Breaks.ROUTES | Breaks.PODS, frozenset(minority), frozenset(others))


def _overruled(system_pods: Sequence[SystemPodState]) -> list[Reason]:
    """Return each overruled setting once; its cause includes the remedy, which notes omit."""
    found = {}
    for state in system_pods:
        subject = "DaemonSet", state["name"], state["namespace"]
        # JSON has turned them into lists.
        for reason in (Reason(*each) for each in state["overruled"]):
            cause = f"{reason.cause} {with_commands(reason.remedy, reason.commands)}"
            found[cause] = reason._replace(cause=cause, subject=subject)
    return [*found.values()]


def _up_to_date(pod: SystemPodState, evidence: Evidence) -> SystemPodState:
    """Compare what a pod has read with today's ConfigMap, which its kubelet may not know yet."""
    namespace, name = pod["namespace"], pod["config_map"]
    # The evidence lists only the ConfigMaps of kube-system.
    current = evidence.get("ConfigMap", name, namespace) or evidence.changed_objects.get(
        ObjectKey("", "ConfigMap", namespace, name)
    )
    # Of a very large object, the journal has only the name.
    if current is None or not current.get("data"):
        return pod
    fields = unapplied(namespace, name, pod["read"], current["data"])
    return {**pod, "unapplied": [*fields]}


def check_unapplied(evidence: Evidence) -> Iterator[Finding]:
    """Yield a note for each manifest of a network, or setting of a daemon, without effect."""
    system_pods = [_up_to_date(each, evidence) for each in all_system_pods(evidence)]
    reasons = [*without_effect(evidence.network, evidence.all("DaemonSet"), system_pods)]
    stalled = {tuple(each.finding.subject) for each in stalled_manifests(evidence)}
    reasons = [each for each in reasons if each.subject not in stalled]
    reasons += _overruled(system_pods)
    reasons += operator_notes(evidence)
    of_dns = (each for review in evidence.dns_reviews.values() for each in review["ignored"])
    for setting in dict.fromkeys(of_dns):
        reasons.append(ignored_setting("CoreDNS", setting, ("Deployment", "coredns", NAMESPACE)))
    for reason in reasons:
        subject = reason.subject or ("Network", evidence.network, "")
        yield replace(finding_of(node="", reason=reason._replace(subject=subject)), is_note=True)
