"""NetworkPolicy (pkg/registry/networking/networkpolicy)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, selector_at
from podwire.emulator.kube.apimachinery.kinds.addresses import disambiguate, parse_network
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.kinds.ports import PROTOCOLS, validate_port
from podwire.emulator.kube.apimachinery.names import port_number
from podwire.emulator.kube.apimachinery.objects import items, omit_empty, set_default, sub
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_POLICY_TYPES: Final = ("Ingress", "Egress")
# Fields that are stored even if they are empty or zero.
_KEPT: Final = ("endPort", "port", "protocol")


def _set_defaults(obj: Object) -> None:
    omit_empty(obj, _KEPT)
    spec = sub(obj, "spec")
    sub(spec, "podSelector")
    if not spec.get("policyTypes"):
        spec["policyTypes"] = ["Ingress"] + (["Egress"] if spec.get("egress") else [])
    for rule in items(spec, "ingress") + items(spec, "egress"):
        for port in rule.get("ports") or []:
            set_default(port, "protocol", "TCP")
        for peer in items(rule, "from") + items(rule, "to"):
            disambiguate(peer.get("ipBlock") or {}, "cidr", "except")


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = validate_label_selector(spec.get("podSelector") or {}, "spec.podSelector")
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for i, rule in enumerate(items(spec, direction)):
            where = f"spec.{direction}[{i}]"
            for j, port in enumerate(items(rule, "ports")):
                out += _validate_port(port, f"{where}.ports[{j}]")
            for j, peer in enumerate(items(rule, peers)):
                out += _validate_peer(peer, f"{where}.{peers}[{j}]")
    types = items(spec, "policyTypes")
    if len(types) > 2:
        out.append(
            fe.invalid("spec.policyTypes", types, "may not specify more than two policyTypes")
        )
        return out
    out += [
        fe.not_supported(f"spec.policyTypes[{i}]", each, _POLICY_TYPES)
        for i, each in enumerate(types)
        if each not in _POLICY_TYPES
    ]
    return out


def _validate_port(port: Object, where: str) -> list[FieldError]:
    out = fe.optional_one_of(f"{where}.protocol", port.get("protocol"), PROTOCOLS)
    number, end = port.get("port"), port.get("endPort")
    if isinstance(number, str):
        if end is not None:
            reason = "may not be specified when `port` is non-numeric"
            out.append(fe.invalid(f"{where}.endPort", end, reason))
        out += validate_port(number, f"{where}.port")
    elif number is not None:
        out += validate_port(number, f"{where}.port")
        if end is not None:
            if end < number:
                reason = "must be greater than or equal to `port`"
                out.append(fe.invalid(f"{where}.endPort", number, reason))
            out += fe.checked(f"{where}.endPort", end, port_number)
    elif end is not None:
        reason = "may not be specified when `port` is not specified"
        out.append(fe.invalid(f"{where}.endPort", end, reason))
    return out


def _validate_peer(peer: Object, where: str) -> list[FieldError]:
    out: list[FieldError] = []
    given = [
        name
        for name in ("podSelector", "namespaceSelector", "ipBlock")
        if peer.get(name) is not None
    ]
    for name in given:
        if name == "ipBlock":
            out += _validate_block(peer["ipBlock"], f"{where}.ipBlock")
        else:
            out += validate_label_selector(peer[name], f"{where}.{name}")
    if not given:
        out.append(fe.required(where, "must specify a peer"))
    elif len(given) > 1 and "ipBlock" in given:
        out.append(fe.forbidden(where, "may not specify both ipBlock and another peer"))
    return out


def _validate_block(block: Object, where: str) -> list[FieldError]:
    cidr = block.get("cidr") or ""
    if not cidr:
        return [fe.required(f"{where}.cidr")]
    network = parse_network(cidr)
    if network is None:
        return [fe.invalid(f"{where}.cidr", cidr, fe.NOT_A_CIDR)]
    out: list[FieldError] = []
    for i, text in enumerate(items(block, "except")):
        path = f"{where}.except[{i}]"
        inner = parse_network(text)
        if inner is None:
            out.append(fe.invalid(path, text, fe.NOT_A_CIDR))
        elif inner == network or not network.covers(inner):
            out.append(fe.invalid(path, text, "must be a strict subset of `cidr`"))
    return out


KIND: Final = ResourceType(
    group="networking.k8s.io",
    version="v1",
    kind="NetworkPolicy",
    plural="networkpolicies",
    short_names=("netpol",),
    schema="networking.v1.NetworkPolicy",
    printer=printer_of(
        NAME,
        Column(
            "Pod-Selector", "podSelector selects the pods.", cell=selector_at("spec", "podSelector")
        ),
        AGE,
    ),
    strategy=Strategy(set_defaults=_set_defaults, validate=_validate, has_generation=True),
)
