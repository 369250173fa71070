"""Finds settings of the pod network that cannot work."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.pod_network.installations import without_effect
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
)
from podwire.emulator.diagnosis.core.obstacle import MAX_REPAIRED, Breaks, Obstacle, listed
from podwire.emulator.diagnosis.core.reasons import with_commands

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Misconfigured


def misconfigurations(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield the reported settings; obstacles with the same cause have equal findings."""
    for name, node in evidence.nodes.items():
        for each in node["misconfigurations"]:
            if each["needs_failed_session"] and all(s["up"] for s in node["sessions"]):
                continue
            if each["kind"] == FindingKind.NO_POD_NETWORK:
                continue  # It counts only while pods are waiting; see ``sandboxes.py``.
            is_local = each["is_local"]
            finding = Finding(
                FindingKind.of(each["kind"]),
                Depth.CONFIGURATION,
                each["cause"],
                remedy_for(each),
                Subject("Machine", name) if is_local else Subject("Network", evidence.network),
                node=name if is_local else "",
            )
            breaks = Breaks.ROUTES if each["needs_failed_session"] else Breaks.ROUTES | Breaks.PODS
            yield Obstacle(finding, breaks, frozenset([name]), frozenset(each["peers"]))


def remedy_for(setting: Misconfigured) -> str:
    """Return the remedy of a reported setting, with its commands."""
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
