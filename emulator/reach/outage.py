"""``--without``: powers off nodes, and waits until Kubernetes has replaced their pods."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.diagnosis.core.objects import machine_of
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.reach.lab import Lab

_LABELS: Final = {"zone": "topology.kubernetes.io/zone"}
_UNREACHABLE: Final = "node.kubernetes.io/unreachable"
# Virtual time.  A pod that tolerates an unreachable node for longer counts as never evicted.
MAX_TOLERATION_S: Final = 900
EVICTION_WITHIN_S: Final = 1800.0
POLL_S: Final = 10.0
MAX_LISTED: Final = 8


def check_outages(outages: Sequence[str]) -> None:
    """Raise UsageError unless each is ``zone=NAME`` or ``node=NAME``."""
    for each in outages:
        kind, _, name = each.partition("=")
        if kind not in ("zone", "node") or not name:
            raise UsageError(f"--without: expected zone=NAME or node=NAME, got {each!r}")


def _nodes_of(outage: str, lab: Lab) -> list[str]:
    kind, _, name = outage.partition("=")
    name = lab.world.node_names.get(name, name) if kind == "node" else name
    values = {
        name_of(e): dig(e, "metadata", "labels", _LABELS[kind]) if kind in _LABELS else name_of(e)
        for e in lab.evidence.all("Node")
    }
    if found := [node for node, value in values.items() if value == name]:
        return found
    known = listed(sorted(filter(None, values.values())), MAX_LISTED)
    hint = f"the {kind}s are {known}" if known else f"no Node has the label {_LABELS[kind]}"
    raise UsageError(f"--without {outage}: there is no such {kind}; {hint}")


async def power_off(lab: Lab, outages: Sequence[str]) -> None:
    """Return when the nodes are down and their pods are evicted."""
    nodes = {node for each in outages for node in _nodes_of(each, lab)}
    if len(nodes) == len(lab.nodes):
        raise UsageError("--without: no node would be left")
    injector = lab.cluster.injector(lab.api)
    for node in sorted(nodes):
        await injector.add(await injector.plan(KINDS["poweroff"], machine_of(node, lab.evidence)))
    for _ in range(int(EVICTION_WITHIN_S / POLL_S)):
        await asyncio.sleep(POLL_S)
        pods = [e for e in (await lab.api.list(PODS)).items if e["spec"].get("nodeName") in nodes]
        if all(map(_has_reacted, pods)):
            return
    raise PodwireError(f"the pods were not evicted within {EVICTION_WITHIN_S / 60:g} minutes")


def _has_reacted(pod: Object) -> bool:
    """Return whether a pod on a failed node is being deleted, or stays and is not ready."""
    if dig(pod, "metadata", "deletionTimestamp"):
        return True
    seconds = [
        each.get("tolerationSeconds")
        for each in items(pod, "spec", "tolerations")
        if each.get("effect") in (None, "", "NoExecute")
        and each.get("key") in (None, "", _UNREACHABLE)
    ]
    stays = bool(seconds) and all(each is None or each > MAX_TOLERATION_S for each in seconds)
    conditions = items(pod, "status", "conditions")
    return stays and not any((e["type"], e["status"]) == ("Ready", "True") for e in conditions)
