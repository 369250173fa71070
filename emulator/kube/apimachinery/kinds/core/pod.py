"""Pod (pkg/registry/core/pod)."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.core import binding
from podwire.emulator.kube.apimachinery.kinds.core.podadmission import admit_pod
from podwire.emulator.kube.apimachinery.kinds.core.podprinter import POD_PRINTER
from podwire.emulator.kube.apimachinery.kinds.core.podstatus import (
    prepare_pod_status,
    validate_pod_status,
)
from podwire.emulator.kube.apimachinery.kinds.core.validation.podupdate import validate_pod_update
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_pod
from podwire.emulator.kube.apimachinery.kinds.podspec.defaults import (
    normalize_network,
    set_pod_spec_defaults,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.ephemeral import update_ephemeral_containers
from podwire.emulator.kube.apimachinery.kinds.podspec.placement import merge_label_keys
from podwire.emulator.kube.apimachinery.kinds.podspec.resources import set_pod_request_defaults
from podwire.emulator.kube.apimachinery.kinds.podspec.validation import validate_pod_spec
from podwire.emulator.kube.apimachinery.objects import (
    dig,
    dump_json,
    items,
    parse_json,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.qos import pod_qos_class
from podwire.emulator.kube.apimachinery.resources import (
    ALL,
    CREATE_ONLY,
    READ_WRITE,
    STATUS,
    ResourceType,
    Strategy,
    Subresource,
    proxy,
    status_metadata_without,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# DefaultTolerationSeconds admission plug-in.
EVICTION_TOLERATION_S: Final = 300
_STREAM: Final = ("create", "get")
# The validation of a spec is cached only up to this many bytes of JSON.
_LONG_SPEC: Final = 8 * 1024


def evicted_after(kind: ResourceType, seconds: int) -> ResourceType:
    """The kind with another time before pods leave a node that is not ready."""
    begin = functools.partial(_add_admitted_fields, toleration_s=seconds)
    return kind._replace(strategy=kind.strategy._replace(begin=begin))


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_pod_spec_defaults(spec)
    normalize_network(spec)
    # Only here: templates keep what was written.
    for container in items(obj, "spec", "containers") + items(obj, "spec", "initContainers"):
        resources = sub(container, "resources")
        for name, amount in (resources.get("limits") or {}).items():
            sub(resources, "requests").setdefault(name, amount)
        if spec.get("hostNetwork"):
            for port in items(container, "ports"):
                port["hostPort"] = port.get("hostPort") or port.get("containerPort")
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    set_default(spec, "enableServiceLinks", True)


def _add_admitted_fields(
    obj: Object, _: Object | None, toleration_s: int = EVICTION_TOLERATION_S
) -> list[FieldError]:
    """Add what the default admission plug-ins do without a lookup; the author does not own it."""
    spec = obj["spec"]
    if not spec.get("serviceAccountName"):
        spec["serviceAccountName"] = spec["serviceAccount"] = "default"
    set_default(spec, "preemptionPolicy", "PreemptLowerPriority")
    tolerations = spec.get("tolerations") or []
    for key in ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"):
        covered = any(
            t.get("key") in (key, None, "") and t.get("effect") in ("NoExecute", None, "")
            for t in tolerations
        )
        if not covered:
            tolerations.append(
                {
                    "key": key,
                    "operator": "Exists",
                    "effect": "NoExecute",
                    "tolerationSeconds": toleration_s,
                }
            )
    spec["tolerations"] = tolerations
    return []


def _prepare_for_create(obj: Object) -> None:
    # Not among the defaults, which updates get too: pods stored before 0.4.0 lack these values.
    set_pod_request_defaults(obj["spec"])
    merge_label_keys(obj)
    obj["status"] = {"phase": "Pending", "qosClass": pod_qos_class(obj["spec"])}
    if obj["spec"].get("schedulingGates"):
        gated = {
            "type": "PodScheduled",
            "status": "False",
            "lastProbeTime": None,
            "lastTransitionTime": dig(obj, "metadata", "creationTimestamp"),
            "reason": "SchedulingGated",
            "message": "Scheduling is blocked due to non-empty scheduling gates",
        }
        obj["status"]["conditions"] = [gated]


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    text = dump_json(spec)
    return validate_pod_spec(spec, "spec") if len(text) > _LONG_SPEC else [*_wrong_in(text)]


@functools.lru_cache(maxsize=16)
def _wrong_in(spec: bytes) -> tuple[FieldError, ...]:
    """Validate a spec's JSON, with a cache: the new pods of one template have the same spec."""
    return tuple(validate_pod_spec(parse_json(spec), "spec"))


def _validate_create(obj: Object) -> list[FieldError]:
    """Reject the fields that can be set only after a pod's creation."""
    spec, out = obj.get("spec") or {}, []
    if spec.get("ephemeralContainers"):
        out.append(fe.forbidden("spec.ephemeralContainers", "cannot be set on create"))
    if spec.get("nodeName") and spec.get("schedulingGates"):
        text = "cannot be set until all schedulingGates have been cleared"
        out.append(fe.forbidden("spec.nodeName", text))
    return out


def _grace_period_s(obj: Object, requested: int | None) -> int:
    """Return the grace period of a deletion; 0 for a pod that is unscheduled or has finished."""
    if not dig(obj, "spec", "nodeName") or dig(obj, "status", "phase") in ("Succeeded", "Failed"):
        return 0
    for grace in (
        requested,
        dig(obj, "metadata", "deletionGracePeriodSeconds"),
        dig(obj, "spec", "terminationGracePeriodSeconds"),
    ):
        if grace is not None:
            return int(grace) if grace >= 0 else 1
    return 30


def _selectable_fields(obj: Object) -> dict[str, Any]:
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    return {
        "spec.nodeName": spec.get("nodeName"),
        "spec.host": spec.get("nodeName"),
        "spec.restartPolicy": spec.get("restartPolicy"),
        "spec.schedulerName": spec.get("schedulerName"),
        "spec.serviceAccountName": spec.get("serviceAccountName"),
        "spec.hostNetwork": bool(spec.get("hostNetwork")),
        "status.phase": status.get("phase"),
        "status.podIP": status.get("podIP"),
        "status.podIPs": status.get("podIP"),
        "status.nominatedNodeName": status.get("nominatedNodeName"),
    }


_EVICTION: Final = ResourceType(
    "policy", "v1", "Eviction", "evictions", schema="policy.v1.Eviction"
)
KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Pod",
    plural="pods",
    short_names=("po",),
    categories=ALL,
    subresources=(
        Subresource("attach", _STREAM, "PodAttachOptions"),
        binding.SUBRESOURCE,
        Subresource("ephemeralcontainers", READ_WRITE, store=update_ephemeral_containers),
        Subresource.with_body("eviction", CREATE_ONLY, _EVICTION),
        Subresource("exec", _STREAM, "PodExecOptions"),
        Subresource("log", ("get",)),
        Subresource("portforward", _STREAM, "PodPortForwardOptions"),
        proxy("Pod"),
        STATUS,
    ),
    schema="core.v1.Pod",
    printer=POD_PRINTER,
    strategy=Strategy(
        advises_on_update=False,
        caches_writes=True,
        set_defaults=_set_defaults,
        prepare_for_create=_prepare_for_create,
        begin=_add_admitted_fields,
        validate=_validate,
        advise=advise_pod,
        validate_create=_validate_create,
        validate_update=validate_pod_update,
        admit=admit_pod,
        has_generation=True,
        status_metadata=status_metadata_without("ownerReferences", "deletionTimestamp"),
        prepare_status=prepare_pod_status,
        validate_status=validate_pod_status,
        selectable_fields=_selectable_fields,
        return_deleted_object=True,
        grace_period_s=_grace_period_s,
    ),
)
