"""ServiceCIDR: a range of cluster IPs (pkg/registry/networking/servicecidr).

Only the default one has an effect.  Others are stored with a warning, and never become Ready.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of
from podwire.emulator.kube.apimachinery.kinds.addresses import canonical_cidr, parse_network
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

DEFAULT: Final = "kubernetes"


def ready_status(since: str) -> Object:
    """The status of the default ServiceCIDR."""
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": since, "reason": ""}
    return {"conditions": [{**ready, "message": "Kubernetes default Service CIDR is ready"}]}


def _validate(obj: Object) -> list[FieldError]:
    cidrs = items(obj, "spec", "cidrs")
    if not cidrs:
        return [fe.required("spec.cidrs", "at least one CIDR required")]
    if len(cidrs) > 2:
        return [fe.invalid("spec.cidrs", fe.as_json(cidrs), "may only hold up to 2 values")]
    out: list[FieldError] = []
    for i, cidr in enumerate(cidrs):
        out += fe.checked(f"spec.cidrs[{i}]", cidr, canonical_cidr)
    versions = [network.version for network in map(parse_network, cidrs) if network is not None]
    if versions in ([4, 4], [6, 6]):
        text = "may specify no more than one IP for each IP family"
        out.append(fe.invalid("spec.cidrs", fe.as_json(cidrs), text))
    return out


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    """Only a range of the other family may be added."""
    after, before = items(new, "spec", "cidrs"), items(old, "spec", "cidrs")
    if not len(before) <= len(after) <= 2:
        return [fe.invalid("spec.cidrs", fe.as_json(after), fe.IMMUTABLE)]
    if len(after) > len(before) and name_of(new) == DEFAULT:
        text = "adding a family is not emulated; create the cluster with --ip-family dual"
        return [fe.forbidden("spec.cidrs", text)]
    return [
        fe.invalid(f"spec.cidrs[{i}]", after[i], fe.IMMUTABLE)
        for i, cidr in enumerate(before)
        if after[i] != cidr
    ]


def _advise(obj: Object) -> list[str]:
    if name_of(obj) == DEFAULT:
        return []
    return [
        "additional ServiceCIDRs are not emulated: Services get their addresses only from the "
        f'ServiceCIDR "{DEFAULT}", which is the range of the cluster file'
    ]


KIND: Final = ResourceType(
    group="networking.k8s.io",
    version="v1",
    kind="ServiceCIDR",
    plural="servicecidrs",
    namespaced=False,
    subresources=(STATUS,),
    schema="networking.v1.ServiceCIDR",
    printer=printer_of(
        NAME,
        Column(
            "CIDRs",
            "The ranges of cluster IPs.",
            cell=lambda obj, _: ",".join(items(obj, "spec", "cidrs")),
        ),
        AGE,
    ),
    strategy=Strategy(
        validate=_validate,
        advise=_advise,
        validate_update=_validate_update,
        immortal=(DEFAULT,),
        status_metadata=("generateName",),
    ),
)
