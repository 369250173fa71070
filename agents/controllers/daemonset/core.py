"""DaemonSet: one pod on each eligible node; a reconciler.

A rolling update has two forms.  With ``maxUnavailable``, a node's old pod is deleted, and the new
one is created once it is gone.  With ``maxSurge``, the new pod starts next to the old one, which is
deleted when the new one is available.

Source: k8s.io/kubernetes/pkg/controller/daemon (daemon_controller.go, update.go).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.shared.core.actions import soonest
from podwire.agents.controllers.shared.core.numbers import scaled_value
from podwire.agents.controllers.shared.core.pods import (
    available_in_s,
    is_active,
    is_finished,
    is_ready,
    phase_of,
)
from podwire.agents.controllers.shared.core.revisions import REVISION_HASH
from podwire.agents.controllers.shared.core.template import pod_from_template, template_hash
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    created_at,
    is_deleting,
    labels_of,
)
from podwire.emulator.kube.client.placement import (
    DISK_PRESSURE,
    MEMORY_PRESSURE,
    NETWORK_UNAVAILABLE,
    NOT_READY,
    PID_PRESSURE,
    UNREACHABLE,
    UNSCHEDULABLE,
    matches_node_affinity,
    untolerated_taint,
)
from podwire.emulator.kube.client.resource import DAEMONSETS

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

GENERATION = "deprecated.daemonset.template.generation"
# Between the replacements of pods that keep failing on one node, for example in its admission.
FAILURE_BACKOFF = BackoffPolicy(1.0, 900.0)


class DaemonPlan(NamedTuple):
    """Nodes that lack their pod, and pods that are too many, failed or out of date."""

    create_on: tuple[str, ...]
    delete: tuple[Object, ...]
    failed: tuple[Object, ...]
    """Those of ``delete`` that had failed: an event reports them."""


class _NodePods(NamedTuple):
    """A node on which daemon pods may stay, and those that do."""

    name: str
    may_start: bool
    old: Object | None
    new: Object | None
    has_failed: bool
    has_terminating: bool


class FailureBackoff:
    """Delays the replacement of pods that fail repeatedly, for one generation of a DaemonSet."""

    def __init__(self, generation: object) -> None:
        self.generation = generation
        # By node: when its last failed pod was deleted, and the delay that began then.
        self._delays: dict[str, tuple[float, float]] = {}

    def delay(self, plan: DaemonPlan, now: float) -> tuple[DaemonPlan, float | None]:
        """Return the plan without the failed pods that must stay yet, and when one may go."""
        forgotten_before = now - 2 * FAILURE_BACKOFF.max_s
        self._delays = {
            node: entry for node, entry in self._delays.items() if entry[0] >= forgotten_before
        }
        staying: list[Object] = []
        waits: list[float] = []
        for pod in plan.failed:
            if phase_of(pod) != "Failed":
                continue
            node = target_node(pod)
            deleted_at, delay_s = self._delays.get(node, (now, 0.0))
            if now < deleted_at + delay_s:
                staying.append(pod)
                waits.append(deleted_at + delay_s - now)
            else:
                self._delays[node] = now, FAILURE_BACKOFF.after(delay_s)
        delete = tuple(pod for pod in plan.delete if pod not in staying)
        failed = tuple(pod for pod in plan.failed if pod not in staying)
        return DaemonPlan(plan.create_on, delete, failed), soonest(*waits)


def daemon_tolerations(spec: Mapping[str, Any]) -> list[Object]:
    """Tolerations that all daemon pods get (AddOrUpdateDaemonPodTolerations)."""
    extra = [
        {"key": NOT_READY, "operator": "Exists", "effect": "NoExecute"},
        {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"},
        {"key": DISK_PRESSURE, "operator": "Exists", "effect": "NoSchedule"},
        {"key": MEMORY_PRESSURE, "operator": "Exists", "effect": "NoSchedule"},
        {"key": PID_PRESSURE, "operator": "Exists", "effect": "NoSchedule"},
        {"key": UNSCHEDULABLE, "operator": "Exists", "effect": "NoSchedule"},
    ]
    if spec.get("hostNetwork"):
        extra.append({"key": NETWORK_UNAVAILABLE, "operator": "Exists", "effect": "NoSchedule"})
    own = []
    for toleration in spec.get("tolerations") or ():
        # A template cannot limit the time for which these taints are tolerated.
        unlimited = {key: value for key, value in toleration.items() if key != "tolerationSeconds"}
        own.append(unlimited if unlimited in extra else dict(toleration))
    return own + [t for t in extra if t not in own]


def daemon_pod(ds: Object, node: str, hash_: str, rng: random.Random) -> Object:
    """A pod for one node; the scheduler binds it by the node's name."""
    pod = pod_from_template(ds, DAEMONSETS, ds["spec"].get("template") or {}, rng)
    pod["metadata"]["labels"] |= {
        REVISION_HASH: hash_,
        "pod-template-generation": annotations_of(ds).get(GENERATION, "1"),
    }
    spec = pod["spec"]
    spec["tolerations"] = daemon_tolerations(spec)
    affinity = spec.setdefault("affinity", {}).setdefault("nodeAffinity", {})
    field = {"key": "metadata.name", "operator": "In", "values": [node]}
    affinity["requiredDuringSchedulingIgnoredDuringExecution"] = {
        "nodeSelectorTerms": [{"matchFields": [field]}]
    }
    return pod


def target_node(pod: Mapping[str, Any]) -> str:
    """The node a daemon pod is on or is meant for."""
    name = pod["spec"].get("nodeName")
    if name:
        return str(name)
    required = ((pod["spec"].get("affinity") or {}).get("nodeAffinity") or {}).get(
        "requiredDuringSchedulingIgnoredDuringExecution"
    ) or {}
    for term in required.get("nodeSelectorTerms") or ():
        for field in term.get("matchFields") or ():
            if field.get("key") == "metadata.name" and field.get("values"):
                return str(field["values"][0])
    return ""


def eligible(ds: Mapping[str, Any], node: Mapping[str, Any]) -> tuple[bool, bool]:
    """Whether a pod should be created on a node, and whether an existing one may stay."""
    spec = (ds["spec"].get("template") or {}).get("spec") or {}
    if spec.get("nodeName") not in (None, "", name_of(node)):
        return False, False
    if not matches_node_affinity(spec, node):
        return False, False
    tolerations = daemon_tolerations(spec)
    taints = (node.get("spec") or {}).get("taints") or ()
    stay = untolerated_taint(tolerations, taints, ("NoExecute",)) is None
    return stay and untolerated_taint(tolerations, taints) is None, stay


def plan_daemons(
    ds: Object, nodes: Sequence[Object], pods: Sequence[Object], hash_: str, now: float
) -> DaemonPlan:
    """Compare nodes and pods, and take the next step of a rolling update."""
    by_node: dict[str, list[Object]] = {}
    for pod in pods:
        by_node.setdefault(target_node(pod), []).append(pod)
    rolling = _rolling_update(ds)
    surges = rolling is not None and scaled_value(rolling.get("maxSurge"), 1, round_up=True) > 0
    delete: list[Object] = []
    failed: list[Object] = []
    kept: list[_NodePods] = []
    for node in nodes:
        start, stay = eligible(ds, node)
        here = by_node.pop(name_of(node), [])
        broken = [pod for pod in here if is_finished(pod) and not is_deleting(pod)]
        active = sorted(filter(is_active, here), key=_seniority)
        failed += broken
        delete += broken
        if not stay:
            delete += active
            continue
        staying = active if surges else active[:1]
        old = next((pod for pod in staying if not _is_updated(pod, hash_)), None)
        new = next((pod for pod in staying if _is_updated(pod, hash_)), None)
        delete += [pod for pod in active if pod is not old and pod is not new]
        has_terminating = any(map(is_deleting, here))
        kept.append(_NodePods(name_of(node), start, old, new, bool(broken), has_terminating))
    for left in by_node.values():
        # The pod garbage collector deletes the pods of a deleted node, after a delay.
        delete += [p for p in left if not is_deleting(p) and not p["spec"].get("nodeName")]

    create = [node.name for node in kept if _lacks_pod(node, surges=surges)]
    if rolling is not None and surges:
        surge_on, replaced = _surge(ds, rolling, kept, now)
        create += surge_on
        delete += replaced
    elif rolling is not None and not create:
        delete += _outdated(ds, rolling, kept, now)
    return DaemonPlan(tuple(create), tuple(delete), tuple(failed))


def _rolling_update(ds: Object) -> Mapping[str, Any] | None:
    """Return the limits of a rolling update; None with the strategy OnDelete."""
    strategy = ds["spec"].get("updateStrategy") or {}
    if strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return None
    return strategy.get("rollingUpdate") or {}


def _seniority(pod: Object) -> tuple[bool, float, str]:
    """Sort the pods of one node: scheduled ones first, then the oldest."""
    return not pod["spec"].get("nodeName"), created_at(pod), name_of(pod)


def _is_updated(pod: Object, hash_: str) -> bool:
    return labels_of(pod).get(REVISION_HASH) == hash_


def _is_available(ds: Object, pod: Object | None, now: float) -> bool:
    min_ready_s = int(ds["spec"].get("minReadySeconds") or 0)
    return pod is not None and available_in_s(pod, min_ready_s, now) == 0.0


def _lacks_pod(node: _NodePods, *, surges: bool) -> bool:
    """Check whether to create a node's only pod; without surge, its predecessor must be gone."""
    if not node.may_start or node.old or node.new or node.has_failed:
        return False
    return surges or not node.has_terminating


def _outdated(
    ds: Object, rolling: Mapping[str, Any], nodes: Sequence[_NodePods], now: float
) -> list[Object]:
    """Return the old pods that are unavailable, and the others as far as maxUnavailable allows."""
    wanted = sum(node.may_start for node in nodes)
    spare = max(1, scaled_value(rolling.get("maxUnavailable", 1), wanted, round_up=True))
    unavailable: list[Object] = []
    available: list[Object] = []
    for node in nodes:
        pod = node.old or node.new
        if pod is None and not node.may_start:
            continue
        is_available = _is_available(ds, pod, now)
        if not is_available:
            spare -= 1
        if node.old is not None:
            (available if is_available else unavailable).append(node.old)
    return unavailable + available[: max(0, spare)]


def _surge(
    ds: Object, rolling: Mapping[str, Any], nodes: Sequence[_NodePods], now: float
) -> tuple[list[str], list[Object]]:
    """Return the nodes that get a new pod next to their old one, and the old pods to delete."""
    wanted = sum(node.may_start for node in nodes)
    spare = scaled_value(rolling.get("maxSurge"), wanted, round_up=True)
    urgent: list[str] = []
    waiting: list[str] = []
    replaced: list[Object] = []
    # Available old pods on nodes where no new pod may start.
    stranded: list[Object] = []
    for node in nodes:
        if node.old is None:
            continue
        if node.new is not None:
            if _is_available(ds, node.new, now) or not is_ready(node.old):
                replaced.append(node.old)
            else:
                spare -= 1
        elif node.has_failed:
            spare -= 1
        elif not node.may_start:
            (stranded if _is_available(ds, node.old, now) else replaced).append(node.old)
        elif _is_available(ds, node.old, now):
            waiting.append(node.name)
        else:
            # Nothing serves on this node, so maxSurge does not limit its replacement.
            urgent.append(node.name)
    available = sum(_is_available(ds, node.old or node.new, now) for node in nodes)
    replaced += stranded[: max(0, available - wanted)]
    return urgent + waiting[: max(0, spare)], replaced


def daemonset_status(
    ds: Object, nodes: Sequence[Object], pods: Sequence[Object], hash_: str, now: float
) -> tuple[Object, float | None]:
    """Return the status, and when minReadySeconds will make another pod available.

    A node is represented by its oldest pod, even if that is terminating, so that a rollout is
    complete only when the old pods are gone.
    """
    by_node: dict[str, Object] = {}
    for pod in sorted(pods, key=_seniority):
        if not is_finished(pod):
            by_node.setdefault(target_node(pod), pod)
    min_ready = int(ds["spec"].get("minReadySeconds") or 0)
    desired = current = misscheduled = ready = updated = available = 0
    for node in nodes:
        start, _ = eligible(ds, node)
        pod_here = by_node.get(name_of(node))
        desired += start
        if pod_here is None:
            continue
        if not start:
            misscheduled += 1
            continue
        current += 1
        ready += is_ready(pod_here)
        available += _is_available(ds, pod_here, now)
        updated += _is_updated(pod_here, hash_)
    status: Object = {
        "currentNumberScheduled": current,
        "numberMisscheduled": misscheduled,
        "desiredNumberScheduled": desired,
        "numberReady": ready,
        "observedGeneration": ds["metadata"].get("generation", 0),
    }
    counts = {
        "updatedNumberScheduled": updated,
        "numberAvailable": available,
        "numberUnavailable": desired - available,
    }
    waits = [available_in_s(pod, min_ready, now) or None for pod in pods]
    return status | {k: v for k, v in counts.items() if v}, soonest(*waits)


def daemon_hash(ds: Object) -> str:
    """The value of ``controller-revision-hash``."""
    count = (ds.get("status") or {}).get("collisionCount")
    return template_hash(ds["spec"].get("template") or {}, count)
