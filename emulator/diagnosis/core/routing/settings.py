"""Finds settings of the pod network that cannot work, and pods that it gives no address."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.agents.pod_network.installations import without_effect
from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    causing,
)
from podwire.emulator.diagnosis.core.objects import last_warning
from podwire.emulator.diagnosis.core.obstacle import MAX_REPAIRED, Breaks, Obstacle, listed
from podwire.emulator.diagnosis.core.reasons import with_commands
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, pod_ips

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Misconfigured

# What the IPAM plugins say when their range is full.
_EXHAUSTED: Final = re.compile(r"no IP addresses available|No IPs available|Assigned 0 out of")


def misconfigurations(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the reported settings; obstacles with the same cause have equal findings."""
    for name, node in evidence.nodes.items():
        for each in node["misconfigurations"]:
            if each["needs_failed_session"] and all(s["up"] for s in node["sessions"]):
                continue
            if each["kind"] == FindingKind.NO_POD_NETWORK:
                continue  # It counts only while pods are waiting; see ``unconnected_pods``.
            is_local = each["is_local"]
            finding = Finding(
                FindingKind.of(each["kind"]),
                Depth.CONFIGURATION,
                each["cause"],
                _remedy(each),
                Subject("Machine", name) if is_local else Subject("Network", evidence.network),
                node=name if is_local else "",
            )
            breaks = Breaks.ROUTES if each["needs_failed_session"] else Breaks.ROUTES | Breaks.PODS
            yield Obstacle(finding, breaks, frozenset([name]), frozenset(each["peers"]))


def _remedy(setting: Misconfigured) -> str:
    # Nodes of earlier releases report no commands.
    commands = setting.get("command"), setting.get("restart")
    return with_commands(setting["remedy"], [*filter(None, commands)])


def disagreements(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the first setting of each daemon that differs between nodes, although it must not."""
    values: dict[str, dict[str, dict[str, list[str]]]] = {}
    repairs: dict[tuple[str, ...], None] = {}
    for name, node in evidence.nodes.items():
        for each in node.get("shared_settings", ()):
            repairs |= dict.fromkeys(map(tuple, each["repair"]))
            for key, value in each["values"].items():
                by_value = values.setdefault(each["daemon"], {}).setdefault(key, {})
                by_value.setdefault(value, []).append(name)
    for daemon, settings in values.items():
        if not (key := next((key for key, each in settings.items() if len(each) > 1), "")):
            continue
        groups = sorted(settings[key].items(), key=lambda group: len(group[1]))
        near, far = groups[0][1], [name for _, names in groups[1:] for name in names]
        used = ", but ".join(f"{value} on {listed(names)}" for value, names in groups)
        remedy = with_commands("Make all nodes agree", [*repairs][:MAX_REPAIRED])
        kind, cause = FindingKind.TUNNEL_MISMATCH, f"{daemon} runs with {key} {used}"
        so = "the pods of these nodes cannot communicate"
        finding = about_machine(kind, Depth.CONFIGURATION, near[0], cause, remedy, so=so)
        yield Obstacle(finding, Breaks.ROUTES | Breaks.PODS, frozenset(near), frozenset(far))


def check_unapplied(evidence: Evidence) -> Iterator[Finding]:
    """Yield a note for each manifest of a network, or edit of a system pod, without effect."""
    states = [each for node in evidence.nodes.values() for each in node.get("system_pods", ())]
    for each in without_effect(evidence.network, evidence.all("DaemonSet"), states):
        kind, remedy = FindingKind.of(each.kind), with_commands(each.remedy, each.commands)
        about = Subject(*each.subject or ("Network", evidence.network))
        yield Finding(kind, Depth.CONFIGURATION, each.cause, remedy, about, is_note=True)


def unconnected_pods(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the nodes on which the network plugin fails to connect new pods."""
    waiting: dict[tuple[str, bool], dict[tuple[str, str], str]] = {}
    for pod in (each for each in evidence.all("Pod") if not pod_ips(each)):
        message = " ".join(last_warning(pod, evidence, "FailedCreatePodSandBox").split())
        if message and not is_deleting(pod):
            group = pod["spec"].get("nodeName", ""), bool(_EXHAUSTED.search(message))
            waiting.setdefault(group, {})[namespace_of(pod), name_of(pod)] = message
    for (node, is_full), pods in waiting.items():
        (namespace, first), message = min(pods.items())
        names = listed([name for _, name in pods], "pods")
        stuck = f"{names} stay{'' if len(pods) > 1 else 's'} in ContainerCreating"
        kind, depth = FindingKind.NO_POD_NETWORK, Depth.WORKLOAD
        cause, so = f"{node}'s network plugin fails", f"{stuck}: {message.rpartition('(add): ')[2]}"
        describe = Command("kubectl describe pod", ("-n", namespace, first))
        remedy = f"Read the plugin's error: {describe}"
        if is_full:
            kind, depth = FindingKind.NO_FREE_ADDRESS, Depth.CONFIGURATION
            subnets = evidence.nodes[node]["subnets"] if node in evidence.nodes else []
            pool = f"subnet {subnets[0]}" if len(subnets) == 1 else "address pool"
            cause, so = f"{node}'s {pool} has no free address.", stuck
            remedy = "Delete pods or move them to other nodes, or use larger subnets or pools."
        reported = evidence.nodes[node]["misconfigurations"] if node in evidence.nodes else []
        for each in (each for each in reported if each["kind"] == FindingKind.NO_POD_NETWORK):
            depth, cause, remedy, so = Depth.CONFIGURATION, each["cause"], _remedy(each), stuck
        about = Subject("Machine", node)
        finding = causing(Finding(kind, depth, cause, remedy, about, node=node), so)
        yield Obstacle(finding, Breaks.NOTHING, frozenset([node]), pods=frozenset(pods))
