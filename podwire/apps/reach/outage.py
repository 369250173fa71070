"""``--without``: powers off nodes, and waits until Kubernetes has replaced their pods."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.blueprint.cluster_file import ROLE_LABELS
from podwire.apps.reach.blueprint.install import settle
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.blueprint.plan import Blueprint
    from podwire.cluster.spec.node_spec import NodeSpec
    from podwire.cluster.virtual.cluster import VirtualCluster
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

ZONE: Final = "topology.kubernetes.io/zone"
_UNREACHABLE: Final = "node.kubernetes.io/unreachable"
# Virtual time.  A pod that tolerates an unreachable node for longer counts as never evicted.
MAX_TOLERATION_S: Final = 900
EVICTION_WITHIN_S: Final = 1800.0
POLL_S: Final = 10.0
# The zones or nodes that an error names.
MAX_LISTED: Final = 8


class Outage(NamedTuple):
    """The nodes that fail, and whether the cluster then has no control plane."""

    nodes: frozenset[str] = frozenset()
    stops_api: bool = False
    notes: tuple[str, ...] = ()

    @classmethod
    def of(cls, selections: Sequence[str], blueprint: Blueprint) -> Outage:
        """Return the outage of each ``zone=NAME`` and ``node=NAME``; raises UsageError."""
        machines = load_spec(json.dumps(blueprint.cluster)).nodes
        nodes = [machine for machine in machines if not machine.is_client]
        failing: frozenset[str] = frozenset()
        for selection in selections:
            failing = failing.union(_selected(selection, nodes, blueprint))
        remaining = [node for node in nodes if node.name not in failing]
        if not remaining:
            raise UsageError("--without: no node would be left")
        if blueprint.api_node not in failing:
            return cls(failing)
        if any(node.labels.keys() & ROLE_LABELS for node in remaining):
            return cls(failing, notes=("The other control plane nodes are assumed to take over.",))
        note = "No control plane is left, so no pod or endpoint is replaced."
        return cls(failing, stops_api=True, notes=(note,))

    def prepared(self, blueprint: Blueprint) -> Blueprint:
        """Return the blueprint of a cluster that reacts to this outage as the real one would."""
        if not self.stops_api:
            return blueprint
        # The emulated control plane keeps running, so it must not notice the failed nodes.
        return replace(blueprint, cluster=blueprint.cluster | {"timings": {"notReadyAfter": "24h"}})

    async def cause(self, cluster: VirtualCluster, api: RestClient) -> None:
        """Power off the nodes, and wait until their pods are evicted and replaced."""
        injector = cluster.injector(api)
        for node in sorted(self.nodes):
            await injector.add(await injector.plan(KINDS["poweroff"], node))
        for _ in range(int(EVICTION_WITHIN_S / POLL_S)):
            pods = (await api.list(PODS)).items
            lost = (pod for pod in pods if pod["spec"].get("nodeName") in self.nodes)
            if self.stops_api or all(map(_has_reacted, lost)):
                await settle(api)
                return
            await asyncio.sleep(POLL_S)
        raise PodwireError(f"the pods were not evicted within {EVICTION_WITHIN_S / 60:g} minutes")


def _selected(selection: str, nodes: Sequence[NodeSpec], blueprint: Blueprint) -> list[str]:
    """Return the names of the nodes that ``zone=NAME`` or ``node=NAME`` selects."""
    kind, _, name = selection.partition("=")
    if kind not in ("zone", "node") or not name:
        raise UsageError(f"--without: expected zone=NAME or node=NAME, got {selection!r}")
    if kind == "node":
        name = blueprint.node_names.get(name, name)
        value_of = {node.name: node.name for node in nodes}
    else:
        value_of = {node.name: node.labels.get(ZONE, node.zone) for node in nodes}
    if selected := [node for node, value in value_of.items() if value == name]:
        return selected
    known = listed(sorted(filter(None, value_of.values())), MAX_LISTED)
    hint = f"the {kind}s are {known}" if known else f"no Node has the label {ZONE}"
    raise UsageError(f"--without {selection}: there is no such {kind}; {hint}")


def _has_reacted(pod: Object) -> bool:
    """Return whether a pod on a failed node is being deleted, or stays and is not ready."""
    if dig(pod, "metadata", "deletionTimestamp"):
        return True
    for condition in items(pod, "status", "conditions"):
        if condition["type"] == "Ready" and condition["status"] == "True":
            return False
    return _is_never_evicted(pod)


def _is_never_evicted(pod: Object) -> bool:
    """Return whether a pod tolerates an unreachable node; its first toleration counts."""
    for toleration in items(pod, "spec", "tolerations"):
        has_effect = toleration.get("effect") in (None, "", "NoExecute")
        if has_effect and toleration.get("key") in (None, "", _UNREACHABLE):
            seconds = toleration.get("tolerationSeconds")
            return seconds is None or bool(seconds > MAX_TOLERATION_S)
    return False
