"""The PersistentVolumeClaims of a pod, which limit its nodes or keep it waiting; pure.

The texts are those of the plugins VolumeRestrictions and VolumeBinding of 1.32.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.scheduler.core.static_volumes import StaticClaim, match_volumes, static_claim
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    is_deleting,
    key_of,
    labels_of,
    resource_version,
    uid_of,
)
from podwire.emulator.kube.client.placement import SELECTED_NODE, volume_fits_node
from podwire.emulator.kube.client.podclaims import not_made_for, pod_claims
from podwire.emulator.kube.client.volume_matching import NO_PROVISIONER, is_reserved_for

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.agents.scheduler.core.cluster import NodeInfo, PodInfo
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.store import Lister

IS_DEFAULT = "storageclass.kubernetes.io/is-default-class"
CONFLICT = "node(s) had volume node affinity conflict"
ELSEWHERE = "node(s) didn't find available persistent volumes to bind"
WRONG_ZONE = "node(s) had no available volume zone"
CLAIM_IN_USE = (
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already "
    "in-use by another pod"
)
# Labels that tie a volume to nodes with the same value; "__" separates a volume's alternatives.
_ZONE_LABELS = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")


class Storage(NamedTuple):
    """What the scheduler knows of volumes."""

    claims: Lister
    volumes: Lister
    classes: Lister


class PodClaims(NamedTuple):
    """``problem`` explains why no node will do; "" if one may.

    ``volumes`` are those that the pod has already, ``waiting`` the claims that get theirs on the
    pod's node once it is chosen.  ``assumed`` are the nodes that were chosen for those claims on
    behalf of other pods; the claims' annotations may not show them yet.  ``static`` are those of
    ``waiting`` that need an existing volume, and ``restricted`` those whose class provisions only
    on some nodes, each with its ``allowedTopologies``.  ``exclusive`` are the names of the claims
    with the access mode ReadWriteOncePod.
    """

    problem: str = ""
    volumes: tuple[Object, ...] = ()
    waiting: tuple[Object, ...] = ()
    assumed: tuple[str, ...] = ()
    static: tuple[StaticClaim, ...] = ()
    restricted: tuple[tuple[StaticClaim, Sequence[Object]], ...] = ()
    exclusive: tuple[str, ...] = ()

    def is_taken(self, namespace: str, nodes: Iterable[NodeInfo]) -> bool:
        """Check whether a pod on one of the nodes uses one of the ``exclusive`` claims."""
        if not self.exclusive:
            return False
        others = (pod for info in nodes for pod in info.pods.values() if pod.namespace == namespace)
        used = (claim.name for pod in others for claim in pod_claims(pod.name, pod.spec))
        return any(name in self.exclusive for name in used)

    def reason_not_to_fit(self, node: Mapping[str, Any]) -> str:
        """Why the volumes cannot be used on a node, "" if they can."""
        if not all(volume_fits_node(each, node) for each in self.volumes):
            return CONFLICT
        if self.static and match_volumes(self.static, node) is None:
            return ELSEWHERE
        for claim, topologies in self.restricted:
            if not _is_in_topologies(node, topologies) and match_volumes((claim,), node) is None:
                return ELSEWHERE
        if not all(_is_in_zone_of(each, node) for each in self.volumes):
            return WRONG_ZONE
        # A volume may be on its way already, to the node that was chosen first.
        chosen = {annotations_of(each).get(SELECTED_NODE) or name_of(node) for each in self.waiting}
        return ELSEWHERE if chosen.union(self.assumed) - {name_of(node)} else ""


def _is_in_topologies(node: Mapping[str, Any], terms: Sequence[Object]) -> bool:
    """Check a node against ``allowedTopologies``, whose terms are alternatives."""
    labels = labels_of(node)
    for term in terms:
        expressions = term.get("matchLabelExpressions") or ()
        if expressions and all(
            labels.get(e["key"]) in (e.get("values") or ()) for e in expressions
        ):
            return True
    return False


def _is_in_zone_of(volume: Object, node: Mapping[str, Any]) -> bool:
    """Check a volume's zone and region labels; a node with neither label fits every volume."""
    labels, wanted = labels_of(node), labels_of(volume)
    if not any(key in labels for key in _ZONE_LABELS):
        return True
    return all(labels.get(key) in wanted[key].split("__") for key in _ZONE_LABELS if key in wanted)


class BindingProgress(NamedTuple):
    """The state of an assumed pod's claims: all bound, failed with ``error``, or neither yet."""

    bound: bool = False
    error: str = ""


class Assumptions(NamedTuple):
    """Choices for other pods that the API server may not show yet.

    ``nodes`` are node names by claim key, ``volumes`` claim keys by volume name.
    """

    nodes: dict[str, str]
    volumes: dict[str, str]


def claims_of(
    pod: PodInfo,
    storage: Storage,
    assumptions: Callable[[], Assumptions] = lambda: Assumptions({}, {}),
) -> PodClaims:
    """Look up the claims of a pod; ``assumptions`` is called only if one of them is unbound."""
    volumes: list[Object] = []
    waiting: list[Object] = []
    exclusive: list[str] = []
    immediate = False
    for _, name, is_ephemeral in pod_claims(pod.name, pod.spec):
        claim = storage.claims.get(pod.namespace, name)
        if claim is None and is_ephemeral:
            return PodClaims(
                "waiting for ephemeral volume controller to create the persistentvolumeclaim "
                f'"{name}"'
            )
        if claim is None:
            return PodClaims(f'persistentvolumeclaim "{name}" not found')
        if is_deleting(claim):
            return PodClaims(f'persistentvolumeclaim "{name}" is being deleted')
        if is_ephemeral and (why := not_made_for(claim, pod.name, pod.uid)):
            return PodClaims(why)
        if "ReadWriteOncePod" in (claim["spec"].get("accessModes") or ()):
            exclusive.append(name)
        phase = (claim.get("status") or {}).get("phase")
        bound = claim["spec"].get("volumeName") or ""
        if phase == "Bound" or phase == "Lost":
            volume = storage.volumes.get("", bound)
            if volume is None or phase == "Lost":
                gone = f'bound to non-existent persistentvolume "{bound}"'
                return PodClaims(f'persistentvolumeclaim "{name}" {gone}')
            volumes.append(volume)
        elif not bound and _delayed_binding_class(claim, storage) is not None:
            waiting.append(claim)
        else:
            immediate = True
    if immediate:
        return PodClaims("pod has unbound immediate PersistentVolumeClaims")
    if not waiting:
        return PodClaims(volumes=tuple(volumes), exclusive=tuple(exclusive))
    known = assumptions()
    static: list[StaticClaim] = []
    restricted: list[tuple[StaticClaim, Sequence[Object]]] = []
    for claim in waiting:
        storage_class = _delayed_binding_class(claim, storage) or {}
        if storage_class.get("provisioner") == NO_PROVISIONER:
            static.append(static_claim(claim, storage.volumes.list(), known.volumes))
        elif topologies := storage_class.get("allowedTopologies"):
            restricted.append(
                (static_claim(claim, storage.volumes.list(), known.volumes), topologies)
            )
    assumed = tuple(known.nodes[key] for key in map(key_of, waiting) if key in known.nodes)
    return PodClaims(
        volumes=tuple(volumes),
        waiting=tuple(waiting),
        assumed=assumed,
        static=tuple(static),
        restricted=tuple(restricted),
        exclusive=tuple(exclusive),
    )


def binding_progress(
    written: Iterable[Object],
    reserved: Mapping[str, Object],
    node: Mapping[str, Any],
    storage: Storage,
) -> BindingProgress:
    """Check the claims of a pod that is assumed on ``node``.

    ``written`` are the claims and ``reserved`` their existing volumes by claim key, both as they
    were after the scheduler's writes; claims without such a volume were annotated with the node.
    """
    bound = True
    for annotated in written:
        name = name_of(annotated)
        claim = storage.claims.get(namespace_of(annotated), name)
        if claim is None or uid_of(claim) != uid_of(annotated) or is_deleting(claim):
            return BindingProgress(error=f'persistentvolumeclaim "{name}" was deleted')
        if resource_version(claim) < resource_version(annotated):
            bound = False
            continue
        volume_name = claim["spec"].get("volumeName") or ""
        if not volume_name and not _is_coming(claim, reserved.get(key_of(claim)), node, storage):
            return BindingProgress(error=f'provisioning failed for PVC "{name}"')
        phase = (claim.get("status") or {}).get("phase")
        if phase == "Lost":
            return BindingProgress(error=f'persistentvolumeclaim "{name}" has lost its volume')
        volume = storage.volumes.get("", volume_name)
        if volume is not None and not volume_fits_node(volume, node):
            return BindingProgress(
                error=f'pv "{volume_name}" node affinity doesn\'t match node "{name_of(node)}"'
            )
        bound = bound and volume is not None and phase == "Bound"
    return BindingProgress(bound)


def _is_coming(
    claim: Object, reserved: Object | None, node: Mapping[str, Any], storage: Storage
) -> bool:
    if reserved is None:
        # A provisioner removes the annotation to have the pod scheduled again.
        return annotations_of(claim).get(SELECTED_NODE) == name_of(node)
    volume = storage.volumes.get("", name_of(reserved))
    return volume is not None and (
        resource_version(volume) < resource_version(reserved) or is_reserved_for(volume, claim)
    )


def _delayed_binding_class(claim: Mapping[str, Any], storage: Storage) -> Object | None:
    """Return the claim's class if it waits for the first consumer."""
    wanted = claim["spec"].get("storageClassName")
    is_delayed = (
        each
        for each in storage.classes.list()
        if each.get("volumeBindingMode") == "WaitForFirstConsumer"
        and (
            name_of(each) == wanted
            or (wanted is None and annotations_of(each).get(IS_DEFAULT) == "true")
        )
    )
    return next(is_delayed, None)
