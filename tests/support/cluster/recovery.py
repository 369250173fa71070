"""Measures how soon a cluster works again after each kind of fault, in either run mode."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.fault_kinds import KINDS
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from podwire import Cluster

NODES: Final = 2
VICTIM, OTHER = "node-1", "node-0"
MACHINES: Final = (VICTIM, "controlplane", "etcd")
# Only bounds a failure: an unnoticed dead watch ends after ten minutes.
DEADLINE_S: Final = 700.0
POLL_S: Final = 0.1
_OPTIONS: Final[dict[str, dict[str, Any]]] = {"impair": {"loss": 30, "delay": "100ms"}}
_TARGETS: Final = {
    "incident": ("invalid-reset",),
    "reset": (VICTIM,),
    "delete_pod": ("deployment/bystander",),
    "rollout_restart": ("deployment/bystander",),
    "drain": (VICTIM,),
}


class Case(NamedTuple):
    """A kind of fault and its target."""

    kind: str
    target: str

    def __str__(self) -> str:
        return f"{self.kind} {self.target}"


class Recovery(NamedTuple):
    """Seconds from the end of a fault until a new pod is ready, and its new Service responds."""

    pod_s: float
    service_s: float


CASES: Final = tuple(
    Case(kind, target) for kind in KINDS for target in _TARGETS.get(kind, MACHINES)
)


async def prepare(cluster: Cluster) -> None:
    """Create the workload that disruptions target."""
    bystander = pod("bystander", terminationGracePeriodSeconds=1)
    template = {key: bystander[key] for key in ("metadata", "spec")}
    spec = {"selector": {"matchLabels": {"app": "bystander"}}, "template": template}
    metadata = {"name": "bystander"}
    await cluster.apply(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}
    )
    await cluster.wait("deployment/bystander")


async def _suffer(cluster: Cluster, case: Case, lasts_s: float) -> None:
    fault = getattr(cluster, case.kind)(case.target, may_miss=True, **_OPTIONS.get(case.kind, {}))
    if not KINDS[case.kind].lasts:
        await fault
        return
    async with fault:
        await asyncio.sleep(lasts_s)


async def measure(cluster: Cluster, case: Case, lasts_s: float) -> Recovery:
    """Inject a fault for ``lasts_s``, then start a pod and reach it from another node."""
    loop = asyncio.get_running_loop()
    name = f"{case.kind}-{case.target}-{lasts_s:.0f}".replace("_", "-").replace("/", "-")
    manifests = [pod(name, VICTIM, terminationGracePeriodSeconds=1), service(name)]

    await _suffer(cluster, case, lasts_s)
    healed_at = loop.time()
    async with asyncio.timeout(DEADLINE_S):
        _, stored = await cluster.apply(manifests)
        await cluster.wait(f"pod/{name}", timeout=DEADLINE_S)
        pod_s = loop.time() - healed_at
        request = ("curl", "-sf", "--max-time", "0.5", stored["spec"]["clusterIP"])
        for node in (OTHER, VICTIM):
            while (await cluster.exec(node, *request)).exit_code:
                await asyncio.sleep(POLL_S)
    service_s = loop.time() - healed_at
    await cluster.delete(f"service/{name}")
    await cluster.delete(f"pod/{name}")
    return Recovery(pod_s, service_s)
