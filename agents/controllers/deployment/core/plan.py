"""Deployment: which ReplicaSets, and how large each; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/deployment (sync.go, rolling.go, recreate.go).
One pass decides one step; its effect comes back as events and leads to the next.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.deployment.core.rollout import (
    Size,
    fenceposts,
    new_size,
    proportional,
    shrink_old,
)
from podwire.agents.controllers.deployment.core.status import deployment_status, resume_or_pause
from podwire.agents.controllers.shared.core.actions import Action, Create, Delete, Emit, Patch, Plan
from podwire.agents.controllers.shared.core.numbers import replicas_of
from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.agents.controllers.shared.core.template import HASH_LABEL, normal, template_hashes
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    created_at,
    is_deleting,
    object_reference,
    owner_reference,
    uid_of,
)
from podwire.emulator.kube.client.resource import DEPLOYMENTS, REPLICASETS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.base.eras import HashStyle
    from podwire.emulator.kube.apimachinery.objects import Object

REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAX = "deployment.kubernetes.io/max-replicas"
# Annotations of a Deployment that its ReplicaSets do not inherit.
_NOT_COPIED = frozenset(
    (
        "kubectl.kubernetes.io/last-applied-configuration",
        REVISION,
        REVISION_HISTORY,
        DESIRED,
        MAX,
        "deprecated.deployment.rollback.to",
    )
)
# Joined old revisions kept in an annotation; upstream bounds it at 2000 bytes.
MAX_HISTORY_BYTES = 2000


class _View(NamedTuple):
    deployment: Object
    new: Object | None
    """The ReplicaSet with the current template; None until it is created."""
    old: tuple[Object, ...]
    """Oldest first."""
    hash_style: HashStyle

    @property
    def all(self) -> tuple[Object, ...]:
        return self.old if self.new is None else (*self.old, self.new)

    @property
    def wanted(self) -> int:
        return replicas_of(self.deployment)


def plan_deployment(
    deployment: Object,
    replicasets: Sequence[Object],
    pods: Mapping[str, Sequence[Object]],
    now: float,
    hash_style: HashStyle = "encoded",
) -> Plan:
    """The next step of a Deployment that owns ``replicasets``.

    ``pods`` are the pods of each ReplicaSet by its uid (only Recreate looks at them).
    ``hash_style`` is the form of ``pod-template-hash``.
    """
    view = _view_of(deployment, replicasets, hash_style)
    if is_deleting(deployment):
        return _finish(view, [], now)
    paused = bool(deployment["spec"].get("paused"))
    if (patch := resume_or_pause(deployment, now)) is not None:
        return Plan((patch,))
    if paused:
        actions = _annotate_new(view) or _scale_all(view)
        if not actions:
            actions = _clean_up(view)
        return _finish(view, actions, now)
    if _is_scaling(view) and (actions := _annotate_new(view) or _scale_all(view)):
        return _finish(view, actions, now)
    strategy = (deployment["spec"].get("strategy") or {}).get("type", "RollingUpdate")
    actions = _recreate(view, pods) if strategy == "Recreate" else _roll(view)
    if not actions and _is_complete(view):
        actions = _clean_up(view)
    return _finish(view, actions, now)


def _view_of(deployment: Object, replicasets: Sequence[Object], hash_style: HashStyle) -> _View:
    ordered = sorted(
        replicasets,
        key=lambda rs: (created_at(rs), name_of(rs)),
    )
    wanted = normal(deployment["spec"]["template"])
    new = next((rs for rs in ordered if normal(rs["spec"]["template"]) == wanted), None)
    return _View(deployment, new, tuple(rs for rs in ordered if rs is not new), hash_style)


def _finish(view: _View, actions: Sequence[Action], now: float) -> Plan:
    status = deployment_status(view.deployment, view.all, view.new, now)
    return Plan((*actions, *status.actions), status.again_s)


# Strategies


def _roll(view: _View) -> list[Action]:
    surge, unavailable = fenceposts(view.deployment, view.wanted)
    if actions := _annotate_new(view):
        return actions
    total = sum(replicas_of(rs) for rs in view.all)
    if view.new is None:
        return _create_new(view, new_size(view.wanted, surge, 0, total))
    size = new_size(view.wanted, surge, replicas_of(view.new), total)
    if size != replicas_of(view.new):
        return _scale(view, view.new, size)
    sizes = shrink_old(view.wanted, unavailable, _size(view.new), [_size(rs) for rs in view.old])
    actions = []
    for rs, target in zip(view.old, sizes, strict=True):
        if target != replicas_of(rs):
            actions += _scale(view, rs, target)
    return actions


def _recreate(view: _View, pods: Mapping[str, Sequence[Object]]) -> list[Action]:
    if actions := _annotate_new(view):
        return actions
    actions = []
    for rs in view.old:
        if replicas_of(rs):
            actions += _scale(view, rs, 0)
    if actions:
        return actions
    if any(not is_finished(pod) for rs in view.old for pod in pods.get(uid_of(rs), ())):
        return []
    if view.new is None:
        return _create_new(view, view.wanted)
    if replicas_of(view.new) != view.wanted:
        return _scale(view, view.new, view.wanted)
    return []


def _is_scaling(view: _View) -> bool:
    """Whether replicas was changed since a ReplicaSet was last scaled (isScalingEvent)."""
    return any(
        replicas_of(rs) and _number(rs, DESIRED) not in (None, view.wanted) for rs in view.all
    )


def _scale_all(view: _View) -> list[Action]:
    """Apply a changed number of replicas without continuing the rollout (sync.go, scale)."""
    active = [rs for rs in view.all if replicas_of(rs)]
    if not view.all:
        return []
    if len(active) <= 1:
        only = active[0] if active else view.all[-1]
        # Another surge alone is not recorded in the annotations.
        is_scaled = replicas_of(only) == _number(only, DESIRED) == view.wanted
        return [] if is_scaled else _scale(view, only, view.wanted)
    actions: list[Action] = []
    if view.new is not None and _is_saturated(view):
        for rs in view.old:
            if replicas_of(rs):
                actions += _scale(view, rs, 0)
        return actions
    strategy = (view.deployment["spec"].get("strategy") or {}).get("type", "RollingUpdate")
    if strategy != "RollingUpdate":
        return []
    surge, _ = fenceposts(view.deployment, view.wanted)
    growing = view.wanted + surge > sum(replicas_of(rs) for rs in active)
    # active is oldest first; sorting is stable, so ties keep newer (or older) first.
    ordered = sorted(reversed(active) if growing else active, key=replicas_of, reverse=True)
    status_replicas = int((view.deployment.get("status") or {}).get("replicas") or 0)
    sizes = proportional(view.wanted, surge, status_replicas, [_size(rs) for rs in ordered])
    for rs, size in zip(ordered, sizes, strict=True):
        actions += _scale(view, rs, size)
    return actions


def _is_saturated(view: _View) -> bool:
    new = view.new
    return (
        new is not None
        and replicas_of(new) == view.wanted
        and _number(new, DESIRED) == view.wanted
        and _size(new).available == view.wanted
    )


def _is_complete(view: _View) -> bool:
    """Check whether all pods are new and available; until then, a rollback needs the history."""
    status = view.deployment.get("status") or {}
    counts = ("replicas", "updatedReplicas", "availableReplicas")
    return view.new is not None and all((status.get(each) or 0) == view.wanted for each in counts)


def _clean_up(view: _View) -> list[Action]:
    """Delete old revisions beyond the limit (cleanupDeployment)."""
    limit = view.deployment["spec"].get("revisionHistoryLimit")
    keep = 10 if limit is None else int(limit)
    idle = [rs for rs in view.old if not is_deleting(rs)]
    idle.sort(key=lambda rs: _number(rs, REVISION) or 0)
    actions: list[Action] = []
    for rs in idle[: max(0, len(idle) - keep)]:
        observed = rs.get("status") or {}
        busy = replicas_of(rs) or observed.get("replicas")
        stale = rs["metadata"].get("generation", 0) > observed.get("observedGeneration", 0)
        if not busy and not stale:
            actions.append(Delete.of(REPLICASETS, rs))
    return actions


# Steps


def _create_new(view: _View, replicas: int) -> list[Action]:
    deployment = view.deployment
    rs = new_replicaset(deployment, replicas, _next_revision(view), view.hash_style)
    created: list[Action] = [Create(REPLICASETS, rs)]
    if replicas:
        message = f"Scaled up replica set {name_of(rs)} from 0 to {replicas}"
        created.append(_scaling_event(deployment, message))
    if annotations_of(deployment).get(REVISION) != annotations_of(rs)[REVISION]:
        created.append(_set_revision(deployment, annotations_of(rs)[REVISION]))
    return created


def new_replicaset(
    deployment: Object, replicas: int, revision: int, hash_style: HashStyle = "encoded"
) -> Object:
    """The ReplicaSet for the Deployment's template, named by its hash."""
    spec = deployment["spec"]
    collisions = (deployment.get("status") or {}).get("collisionCount")
    hash_, suffix = template_hashes(spec["template"], collisions, hash_style)
    template = copy.deepcopy(spec["template"])
    labels = template.setdefault("metadata", {}).setdefault("labels", {})
    labels[HASH_LABEL] = hash_
    selector = copy.deepcopy(spec["selector"])
    selector["matchLabels"] = {**(selector.get("matchLabels") or {}), HASH_LABEL: hash_}
    surge, _ = fenceposts(deployment, replicas_of(deployment))
    annotations = _inherited(deployment) | {
        DESIRED: str(replicas_of(deployment)),
        MAX: str(replicas_of(deployment) + surge),
        REVISION: str(revision),
    }
    rs_spec: Object = {"replicas": replicas, "selector": selector, "template": template}
    if spec.get("minReadySeconds"):
        rs_spec["minReadySeconds"] = spec["minReadySeconds"]
    return {
        "apiVersion": REPLICASETS.api_version,
        "kind": REPLICASETS.kind,
        "metadata": {
            "name": f"{name_of(deployment)}-{suffix}",
            "namespace": namespace_of(deployment),
            "labels": dict(labels),
            "annotations": annotations,
            "ownerReferences": [owner_reference(deployment, DEPLOYMENTS)],
        },
        "spec": rs_spec,
    }


def _annotate_new(view: _View) -> list[Action]:
    """Update annotations of the new ReplicaSet; after a rollback it gets the newest revision."""
    new, deployment = view.new, view.deployment
    if new is None:
        return []
    have = annotations_of(new)
    wanted = {k: v for k, v in _inherited(deployment).items() if have.get(k) != v}
    revision = _next_revision(view)
    old_revision = _number(new, REVISION) or 0
    if old_revision < revision:
        wanted[REVISION] = str(revision)
        if old_revision:
            history = [*filter(None, have.get(REVISION_HISTORY, "").split(",")), str(old_revision)]
            while len(",".join(history)) > MAX_HISTORY_BYTES:
                del history[0]
            wanted[REVISION_HISTORY] = ",".join(history)
    actions: list[Action] = []
    body: Object = {"metadata": {"annotations": wanted}} if wanted else {}
    min_ready = deployment["spec"].get("minReadySeconds") or None
    if (new["spec"].get("minReadySeconds") or None) != min_ready:
        body["spec"] = {"minReadySeconds": min_ready}
    if body:
        actions.append(Patch.of(REPLICASETS, new, body))
    shown = wanted.get(REVISION) or have.get(REVISION, "")
    if shown and annotations_of(deployment).get(REVISION) != shown:
        actions.append(_set_revision(deployment, shown))
    return actions


def _scale(view: _View, rs: Object, replicas: int) -> list[Action]:
    """Change a ReplicaSet's replicas and annotations, if they differ."""
    surge, _ = fenceposts(view.deployment, view.wanted)
    marks = {DESIRED: str(view.wanted), MAX: str(view.wanted + surge)}
    now = replicas_of(rs)
    if now == replicas and marks.items() <= annotations_of(rs).items():
        return []
    body = {
        "metadata": {"annotations": marks, "resourceVersion": rs["metadata"]["resourceVersion"]},
        "spec": {"replicas": replicas},
    }
    actions: list[Action] = [Patch.of(REPLICASETS, rs, body)]
    if now != replicas:
        direction = "up" if replicas > now else "down"
        message = f"Scaled {direction} replica set {name_of(rs)} from {now} to {replicas}"
        actions.append(_scaling_event(view.deployment, message))
    return actions


def _next_revision(view: _View) -> int:
    return max((_number(rs, REVISION) or 0 for rs in view.old), default=0) + 1


def _inherited(deployment: Object) -> dict[str, str]:
    return {k: v for k, v in annotations_of(deployment).items() if k not in _NOT_COPIED}


def _number(obj: Object, annotation: str) -> int | None:
    try:
        return int(annotations_of(obj)[annotation])
    except KeyError, ValueError:
        return None


def _size(rs: Object) -> Size:
    available = int((rs.get("status") or {}).get("availableReplicas") or 0)
    return Size(replicas_of(rs), available, _number(rs, MAX) or 0)


def _scaling_event(deployment: Object, message: str) -> Emit:
    reference = object_reference(deployment, DEPLOYMENTS)
    return Emit(reference, "Normal", "ScalingReplicaSet", message)


def _set_revision(deployment: Object, revision: str) -> Patch:
    """Annotate through the status, because other changes of annotations start a generation."""
    body = {"metadata": {"annotations": {REVISION: revision}}}
    return Patch.of(DEPLOYMENTS, deployment, body, "status")
