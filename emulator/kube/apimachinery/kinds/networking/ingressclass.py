"""IngressClass (pkg/registry/networking/ingressclass)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.kinds.networking.ingressvalidation import validate_reference
from podwire.emulator.kube.apimachinery.names import dns1123_label, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, name_of, set_default
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


# maxLenIngressClassController
_MAX_CONTROLLER: Final = 250
_SCOPES: Final = ("Cluster", "Namespace")


def _set_defaults(obj: Object) -> None:
    parameters = dig(obj, "spec", "parameters")
    if isinstance(parameters, dict):
        set_default(parameters, "scope", "Cluster")


def _validate(obj: Object) -> list[FieldError]:
    controller = str(dig(obj, "spec", "controller") or "")
    field = "spec.controller"
    out: list[FieldError] = []
    if len(controller) > _MAX_CONTROLLER:
        out.append(fe.too_long(field, _MAX_CONTROLLER))
    domain, _, path = controller.partition("/")
    if not controller:
        out.append(fe.required(field))
    elif not domain or not path:
        text = 'must be a domain-prefixed path (such as "acme.io/foo")'
        out.append(fe.invalid(field, controller, text))
    else:
        out += fe.checked(field, domain, dns1123_subdomain)
    parameters = dig(obj, "spec", "parameters")
    if isinstance(parameters, dict):
        out += validate_reference(parameters, "spec.parameters")
        out += _validate_scope(parameters, "spec.parameters")
    return out


def _validate_scope(parameters: Object, where: str) -> list[FieldError]:
    scope, namespace = parameters.get("scope"), parameters.get("namespace")
    if scope not in _SCOPES:
        return [fe.not_supported(f"{where}.scope", scope, _SCOPES)]
    if scope == "Cluster":
        text = "`parameters.scope` is set to 'Cluster'"
        return [] if namespace is None else [fe.forbidden(f"{where}.namespace", text)]
    if not namespace:
        return [fe.required(f"{where}.namespace", "`parameters.scope` is set to 'Namespace'")]
    return fe.checked(f"{where}.namespace", namespace, dns1123_label)


def _row(obj: Object, now: float) -> list[Any]:
    parameters = dig(obj, "spec", "parameters")
    shown = "<none>"
    if isinstance(parameters, dict):
        shown = str(parameters.get("kind", ""))
        if parameters.get("apiGroup"):
            shown += "." + str(parameters["apiGroup"])
        shown += "/" + str(parameters.get("name", ""))
    return [name_of(obj), str(dig(obj, "spec", "controller") or ""), shown, age_of(obj, now)]


KIND: Final = ResourceType(
    group="networking.k8s.io",
    version="v1",
    kind="IngressClass",
    plural="ingressclasses",
    namespaced=False,
    schema="networking.v1.IngressClass",
    printer=Printer(
        (
            NAME,
            Column("Controller", "Controller that is responsible for handling this class"),
            Column("Parameters", "A reference to a resource with additional parameters"),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        immutable=(Immutable("spec.controller"),),
        has_generation=True,
    ),
)
