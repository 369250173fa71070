"""StatefulSet (pkg/registry/apps/statefulset)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, TEMPLATE, printer_of
from podwire.emulator.kube.apimachinery.kinds.core.validation.claims import validate_claim_spec
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_own_selector
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_template
from podwire.emulator.kube.apimachinery.kinds.statuses import counts
from podwire.emulator.kube.apimachinery.kinds.workload import (
    READY,
    set_template_defaults,
    validate_not_negative,
    validate_selected_template,
)
from podwire.emulator.kube.apimachinery.names import dns1123_label
from podwire.emulator.kube.apimachinery.objects import (
    copy_json,
    dig,
    items,
    name_of,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy
from podwire.emulator.kube.apimachinery.scale import SCALE

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# Everything else of the spec stays as it was.
_MUTABLE: Final = (
    "replicas", "ordinals", "template", "updateStrategy", "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy", "minReadySeconds",
)  # fmt: skip


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_template_defaults(spec)
    set_default(spec, "replicas", 1)
    set_default(spec, "serviceName", "")
    if not spec.get("podManagementPolicy"):
        spec["podManagementPolicy"] = "OrderedReady"
    strategy = sub(spec, "updateStrategy")
    if not strategy.get("type"):
        strategy["type"] = "RollingUpdate"
        sub(strategy, "rollingUpdate")
    if strategy["type"] == "RollingUpdate" and "rollingUpdate" in strategy:
        set_default(strategy["rollingUpdate"], "partition", 0)
    set_default(spec, "revisionHistoryLimit", 10)
    for claim in items(spec, "volumeClaimTemplates"):
        claim |= {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        sub(claim, "metadata").setdefault("creationTimestamp", None)
        set_default(sub(claim, "spec"), "volumeMode", "Filesystem")
        set_default(sub(claim, "status"), "phase", "Pending")
    retention = sub(spec, "persistentVolumeClaimRetentionPolicy")
    set_default(retention, "whenDeleted", "Retain")
    set_default(retention, "whenScaled", "Retain")


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    return [
        *validate_not_negative(spec, "replicas"),
        *validate_own_selector(spec, "statefulset"),
        *validate_selected_template(_with_claims(spec), "StatefulSet"),
        *validate_not_negative(spec, "minReadySeconds"),
        *_validate_strategies(spec),
        *_validate_claim_templates(spec),
        *_validate_names(obj),
    ]


def _validate_claim_templates(spec: Object) -> list[FieldError]:
    out: list[FieldError] = []
    for i, claim in enumerate(items(spec, "volumeClaimTemplates")):
        out += validate_claim_spec(claim.get("spec") or {}, f"spec.volumeClaimTemplates[{i}].spec")
        if not name_of(claim):
            # Upstream reports the volume that pods would get.
            volume = f"spec.template.spec.volumes[{i}]"
            out.append(fe.required(f"{volume}.persistentVolumeClaim.claimName"))
            out.append(fe.required(f"{volume}.name"))
    return out


def _validate_names(obj: Object) -> list[FieldError]:
    """Validate the names that become the pods' ``hostname`` and ``subdomain``."""
    out = fe.checked("metadata.name", name_of(obj), dns1123_label)
    if service := dig(obj, "spec", "serviceName"):
        out += fe.checked("spec.serviceName", service, dns1123_label)
    return out


def _validate_strategies(spec: Object) -> list[FieldError]:
    """How pods are started, replaced and cleaned up after."""
    out: list[FieldError] = []
    order, strategy = spec.get("podManagementPolicy"), spec.get("updateStrategy") or {}
    if order not in ("OrderedReady", "Parallel"):
        text = "must be 'OrderedReady' or 'Parallel'"
        out.append(fe.invalid("spec.podManagementPolicy", order, text))
    kind, rolling, where = (
        strategy.get("type"),
        strategy.get("rollingUpdate"),
        "spec.updateStrategy",
    )
    if kind not in ("RollingUpdate", "OnDelete"):
        shown = fe.Text("apps.StatefulSetUpdateStrategy{...}")
        out.append(fe.invalid(where, shown, "must be 'RollingUpdate' or 'OnDelete'"))
    elif kind == "OnDelete" and rolling is not None:
        shown = fe.Text("apps.RollingUpdateStatefulSetStrategy{...}")
        text = "only allowed for updateStrategy 'RollingUpdate'"
        out.append(fe.invalid(f"{where}.rollingUpdate", shown, text))
    for at, number in (
        (f"{where}.rollingUpdate.partition", dig(rolling, "partition")),
        ("spec.ordinals.start", dig(spec, "ordinals", "start")),
    ):
        if (number or 0) < 0:
            out.append(fe.invalid(at, number, fe.NEGATIVE))
    for key, policy in (spec.get("persistentVolumeClaimRetentionPolicy") or {}).items():
        if policy not in ("Retain", "Delete"):
            at = f"spec.persistentVolumeClaimRetentionPolicy.{key}"
            out.append(fe.not_supported(at, policy, ("Retain", "Delete")))
    return out


def _with_claims(spec: Object) -> Object:
    """The spec with the volumes that pods get for ``volumeClaimTemplates``."""
    template = spec.get("template") or {}
    pod = template.get("spec") or {}
    volumes = items(pod, "volumes")
    known = {volume.get("name") for volume in volumes}
    names = [name_of(claim) for claim in items(spec, "volumeClaimTemplates")]
    mounted = [{"name": name, "emptyDir": {}} for name in names if name and name not in known]
    if not mounted:
        return spec
    return {**spec, "template": {**template, "spec": {**pod, "volumes": [*volumes, *mounted]}}}


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    # An object that an earlier release stored may lack what is filled in today.
    old = copy_json(old)
    _set_defaults(old)
    after = {k: v for k, v in (new.get("spec") or {}).items() if k not in _MUTABLE}
    before = {k: v for k, v in (old.get("spec") or {}).items() if k not in _MUTABLE}
    if after == before:
        return []
    *names, last = (f"'{name}'" for name in _MUTABLE)
    text = (
        f"updates to statefulset spec for fields other than {', '.join(names)} and {last} are "
        "forbidden"
    )
    return [fe.forbidden("spec", text)]


def _advise(obj: Object) -> list[str]:
    out = advise_template(obj)
    if (dig(obj, "spec", "revisionHistoryLimit") or 0) < 0:
        out.append(
            "spec.revisionHistoryLimit: a negative value retains all historical revisions; "
            "a value >= 0 is recommended"
        )
    return out


KIND: Final = ResourceType(
    group="apps",
    version="v1",
    kind="StatefulSet",
    plural="statefulsets",
    short_names=("sts",),
    categories=ALL,
    subresources=(SCALE, STATUS),
    schema="apps.v1.StatefulSet",
    printer=printer_of(NAME, READY, AGE, *TEMPLATE),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=_advise,
        validate_update=_validate_update,
        has_generation=True,
        validate_status=counts(
            "replicas",
            "observedGeneration",
            "collisionCount",
            currentReplicas=("replicas",),
            updatedReplicas=("replicas",),
            readyReplicas=("replicas",),
            availableReplicas=("replicas", "readyReplicas"),
        ),
        zero_values={"status": {"replicas": 0, "availableReplicas": 0}},
    ),
)
