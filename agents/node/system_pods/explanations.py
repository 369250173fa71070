"""Attributes the failures of a node's system pods to edits of their ConfigMaps and DaemonSets."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.pod_network.config_maps import unapplied
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.counterfactuals import create

if TYPE_CHECKING:
    from podwire.agents.node.system_pods.edits import Edit
    from podwire.agents.node.system_pods.pods import SystemPods
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import Misconfiguration
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.node_state import SystemPodState


def state_of(pods: SystemPods, system: SystemPod, config: NodeConfig) -> SystemPodState:
    """Describe one of a node's system pods."""
    start = pods.last_start(system)
    manifest = pods.manifest_of(system)
    state: SystemPodState = {
        "namespace": system.namespace,
        "name": system.name,
        "daemons": [unit for each in system.containers for unit in each.units],
        "node": config.kubernetes_name,
        "pod": start.pod.name if start else "",
        "restart": system.restart(),
        "unapplied": [],
        "config_map": "",
        "read": {},
        "ignored": [],
        "overruled": [],
        "failure": None,
        "create": [],
        "manifest": manifest,
        "is_awaited": bool(manifest) and not pods.has_network.is_set(),
        "alternatives": [*config.alternatives] if manifest else [],
        "launcher": config.launcher,
    }
    if start is None:
        state["create"] = (
            ["kubectl", "apply", "-f", manifest]
            if manifest
            else create(system.daemon_set(), config.nodes[0].name)
        )
    elif not start.error:
        state["overruled"] = [*pods.overruled(system, start.settings)]
        if pods.reads_config_map(system):
            name = state["config_map"] = system.config_map
            read = state["read"] = {key: start.settings.data.get(key) for key in system.read_keys}
            state["unapplied"] = [*unapplied(system.namespace, name, read, pods.config_map(system))]
        state["ignored"] = [x for own in system.containers for x in pods.ignored.get(own.name, ())]
    else:
        logs = ["kubectl", "-n", system.namespace, "logs", start.pod.name]
        failure = Reason("daemon-no-pod", start.error, "Correct that setting; for the log", [logs])
        if edit := _responsible(pods, system, ""):
            # Further lines of the error have the daemon's own remedy.
            failure = failure._replace(cause=f"{edit.setting} ({start.error.splitlines()[0]})")
            failure = failure._replace(remedy=edit.remedy, commands=edit.commands)
        state["failure"] = failure
    return state


def with_edit(pods: SystemPods, found: Misconfiguration) -> Misconfiguration:
    """Add the edit of the pod network's system pod without which a setting would work."""
    for system in pods.systems[1:] if not found.command else ():
        if edit := _responsible(pods, system, found.kind):
            command, *restart = edit.commands
            return found._replace(
                cause=f"{found.cause.removesuffix('.')} ({edit.setting}).",
                remedy=edit.remedy,
                command=command,
                further_commands=(),
                restart=restart[0] if restart else (),
            )
    return found


def _responsible(pods: SystemPods, system: SystemPod, kind: str) -> Edit | None:
    """Return the edit that causes a kind of misconfiguration, or with "" the failure to start."""
    if (start := pods.last_start(system)) is None:
        return None

    def is_affected(edit: Edit | None) -> bool:
        try:
            found = pods.check(system, edit.reverted if edit else start.settings)
        except PodwireError:
            return True
        return any(each.kind == kind for each in found)

    edits = pods.edits(system) if is_affected(None) else ()
    return next((each for each in edits if not is_affected(each)), None)
