"""``--without``: powers off nodes, and waits until Kubernetes has replaced their pods."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.reach.blueprint.cluster_file import ROLE_LABELS
from podwire.emulator.reach.blueprint.install import settle

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.cluster.spec.node_spec import NodeSpec
    from podwire.emulator.cluster.virtual.cluster import VirtualCluster
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.reach.blueprint.plan import Blueprint

ZONE: Final = "topology.kubernetes.io/zone"
_UNREACHABLE: Final = "node.kubernetes.io/unreachable"
# Virtual time.  A pod that tolerates an unreachable node for longer counts as never evicted.
MAX_TOLERATION_S: Final = 900
EVICTION_WITHIN_S: Final = 1800.0
POLL_S: Final = 10.0
MAX_LISTED: Final = 8


class Outage(NamedTuple):
    """The nodes that fail, and whether the cluster then has no control plane."""

    nodes: frozenset[str] = frozenset()
    stops_api: bool = False
    notes: tuple[str, ...] = ()

    @classmethod
    def of(cls, selections: Sequence[str], blueprint: Blueprint) -> Outage:
        """Return the outage of each ``zone=NAME`` and ``node=NAME``; raises UsageError."""
        every = [e for e in load_spec(json.dumps(blueprint.cluster)).nodes if not e.is_client]
        nodes = frozenset(name for each in selections for name in _selected(each, every, blueprint))
        if not (left := [each for each in every if each.name not in nodes]):
            raise UsageError("--without: no node would be left")
        if blueprint.api_node not in nodes:
            return cls(nodes)
        if any(each.labels.keys() & ROLE_LABELS for each in left):
            return cls(nodes, False, ("The other control plane nodes are assumed to take over.",))
        return cls(nodes, True, ("No control plane is left, so no pod or endpoint is replaced.",))

    def prepared(self, blueprint: Blueprint) -> Blueprint:
        """Return the blueprint in which the cluster reacts to this outage as the real one would."""
        timings = {"timings": {"notReadyAfter": "24h"}} if self.stops_api else {}
        return replace(blueprint, cluster=blueprint.cluster | timings)

    async def cause(self, cluster: VirtualCluster, api: RestClient) -> None:
        """Return when the nodes are down, and their pods are evicted and replaced."""
        injector = cluster.injector(api)
        for node in sorted(self.nodes):
            await injector.add(await injector.plan(KINDS["poweroff"], node))
        for _ in range(int(EVICTION_WITHIN_S / POLL_S)):
            pods = (await api.list(PODS)).items
            lost = (each for each in pods if each["spec"].get("nodeName") in self.nodes)
            if self.stops_api or all(map(_has_reacted, lost)):
                await settle(api)
                return
            await asyncio.sleep(POLL_S)
        raise PodwireError(f"the pods were not evicted within {EVICTION_WITHIN_S / 60:g} minutes")


def _selected(selection: str, nodes: Sequence[NodeSpec], blueprint: Blueprint) -> list[str]:
    kind, _, name = selection.partition("=")
    if kind not in ("zone", "node") or not name:
        raise UsageError(f"--without: expected zone=NAME or node=NAME, got {selection!r}")
    name = blueprint.node_names.get(name, name) if kind == "node" else name
    values = {e.name: e.labels.get(ZONE, e.zone) if kind == "zone" else e.name for e in nodes}
    if found := [node for node, value in values.items() if value == name]:
        return found
    known = listed(sorted(filter(None, values.values())), MAX_LISTED)
    hint = f"the {kind}s are {known}" if known else f"no Node has the label {ZONE}"
    raise UsageError(f"--without {selection}: there is no such {kind}; {hint}")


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
