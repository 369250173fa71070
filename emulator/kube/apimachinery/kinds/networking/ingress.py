"""Ingress (pkg/registry/networking/ingress)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    none_if_empty,
)
from podwire.emulator.kube.apimachinery.kinds.loadbalancer import (
    ingress_addresses,
    validate_ingress_points,
)
from podwire.emulator.kube.apimachinery.kinds.networking.ingressclass import KIND as INGRESS_CLASS
from podwire.emulator.kube.apimachinery.kinds.networking.ingressvalidation import validate_ingress
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, omit_empty
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    import random

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Lister

_MAX_HOSTS: Final = 3
# The name of the class before there was a field for it.
_CLASS_ANNOTATION: Final = "kubernetes.io/ingress.class"
_IS_DEFAULT: Final = "ingressclass.kubernetes.io/is-default-class"


def _set_defaults(obj: Object) -> None:
    omit_empty(obj, ("apiGroup", "ingressClassName", "pathType"))
    paths = (path for rule in items(obj, "spec", "rules") for path in items(rule, "http", "paths"))
    for backend in (dig(obj, "spec", "defaultBackend"), *(path.get("backend") for path in paths)):
        if (resource := dig(backend, "resource")) is not None:
            resource.setdefault("apiGroup", None)


def _validate_create(obj: Object) -> list[FieldError]:
    """Reject a new Ingress whose class annotation differs from its ``ingressClassName``."""
    named = (dig(obj, "metadata", "annotations") or {}).get(_CLASS_ANNOTATION)
    wanted = dig(obj, "spec", "ingressClassName")
    if named is None or wanted is None or named == wanted:
        return []
    text = "must match `ingressClassName` when both are specified"
    return [fe.invalid(f"annotations.{_CLASS_ANNOTATION}", named, text)]


def _admit(obj: Object, lister: Lister, _: random.Random) -> None:
    """Name the default class, as the admission plug-in DefaultIngressClass does."""
    annotations = dig(obj, "metadata", "annotations") or {}
    if dig(obj, "spec", "ingressClassName") is not None or _CLASS_ANNOTATION in annotations:
        return
    defaults = [
        each
        for each in lister.all(INGRESS_CLASS)
        if (dig(each, "metadata", "annotations") or {}).get(_IS_DEFAULT) == "true"
    ]
    # The newest, and of equally old ones the first by name.
    defaults.sort(key=name_of)
    defaults.sort(key=lambda each: str(dig(each, "metadata", "creationTimestamp")), reverse=True)
    if defaults:
        obj["spec"]["ingressClassName"] = name_of(defaults[0])


def _row(obj: Object, now: float) -> list[Any]:
    rules = items(obj, "spec", "rules")
    ports = "80, 443" if items(obj, "spec", "tls") else "80"
    return [
        name_of(obj),
        none_if_empty(dig(obj, "spec", "ingressClassName")),
        _hosts([str(rule.get("host") or "") for rule in rules]),
        ",".join(ingress_addresses(obj)),
        ports,
        age_of(obj, now),
    ]


def _hosts(hosts: list[str]) -> str:
    """The first hosts of rules; a rule for all hosts only counts among those left out."""
    shown: list[str] = []
    more = False
    for host in hosts:
        more = more or len(shown) == _MAX_HOSTS
        if host and not more:
            shown.append(host)
    text = ",".join(shown) or "*"
    return f"{text} + {len(hosts) - _MAX_HOSTS} more..." if more else text


def _advise(obj: Object) -> list[str]:
    old = "kubernetes.io/ingress.class"
    if old not in (dig(obj, "metadata", "annotations") or {}):
        return []
    return [f"annotation \"{old}\" is deprecated, please use 'spec.ingressClassName' instead"]


KIND: Final = ResourceType(
    group="networking.k8s.io",
    version="v1",
    kind="Ingress",
    plural="ingresses",
    short_names=("ing",),
    subresources=(STATUS,),
    schema="networking.v1.Ingress",
    storage="ingress",
    printer=Printer(
        (
            NAME,
            Column("Class", "The name of the IngressClass resource."),
            Column("Hosts", "Hosts that requests are matched against before the ingress rule"),
            Column("Address", "Ingress points for the load-balancer"),
            Column("Ports", "Ports of TLS configurations that open"),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=validate_ingress,
        advise=_advise,
        validate_create=_validate_create,
        admit=_admit,
        has_generation=True,
        validate_status=validate_ingress_points,
        zero_values={"status": {"loadBalancer": {}}},
    ),
)
