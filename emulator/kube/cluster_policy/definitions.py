"""The definitions of the cluster-wide policies; they accept what either upstream channel does."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.schema.builders import (
    OPAQUE,
    SELECTOR,
    TEXT,
    array,
    checked,
    choice,
    number,
    record,
)
from podwire.emulator.kube.cluster_policy import kinds

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


def _one_of(**properties: Object) -> Object:
    return record(**properties) | {"minProperties": 1, "maxProperties": 1}


def _some(item: Object, most: int) -> Object:
    return array(item) | {"minItems": 1, "maxItems": most}


def _set(item: Object) -> Object:
    return _some(item, 25) | {"x-kubernetes-list-type": "set"}


_PORT: Final = number(1, 65535)
_PRIORITY: Final = number(0, 1000)
_UNCHECKED_CIDR: Final = {**TEXT, "maxLength": 43}
_CIDR: Final = checked(_UNCHECKED_CIDR, "isCIDR(self)", "Invalid CIDR format provided")
_LABEL: Final = "[a-zA-Z0-9]([-a-zA-Z0-9_]*[a-zA-Z0-9])?"
_DOMAINS: Final = _set({**TEXT, "pattern": rf"^(\*\.)?({_LABEL}\.)+{_LABEL}\.?$"})
_RANGE: Final = checked(
    record("start end", start=_PORT, end=_PORT),
    "self.start < self.end",
    "Start port must be less than End port",
)
_TRANSPORT: Final = _one_of(destinationPort=_one_of(number=_PORT, range=_RANGE))
_PROTOCOL: Final = choice(*kinds.PROTOCOLS) | {"default": "TCP"}
# The field of a rule that has its ports, the field of a port's name, and the other forms of a port.
_PORTS: Final = {
    "v1alpha2": (
        "protocols",
        "destinationNamedPort",
        {each.lower(): _TRANSPORT for each in kinds.PROTOCOLS},
    ),
    "v1alpha1": (
        "ports",
        "namedPort",
        {
            "portNumber": record("port", protocol=_PROTOCOL, port=_PORT),
            "portRange": record("start end", protocol=_PROTOCOL, start=_PORT, end=_PORT),
        },
    ),
}


def _spec(resource: Resource, actions: str, most: int, **fields: Object) -> Object:
    """Return the schema of ``spec``; ``most`` limits the rules, and their peers and ports."""
    # Upstream's v1alpha1 requires both selectors, but many published manifests omit one.
    required = "podSelector" if resource is kinds.CLUSTER else ""
    pods = record(required, namespaceSelector=SELECTOR, podSelector=SELECTOR) | {"minProperties": 1}
    inside = {"namespaces": SELECTOR, "pods": pods}
    outside = {"networks": _set(_CIDR), "nodes": SELECTOR}
    if resource is not kinds.BASELINE:
        outside["domainNames"] = _DOMAINS
    ports, named, numbered = _PORTS[resource.version]
    common = {
        "name": {**TEXT, "maxLength": 100},
        "action": choice(*actions.split()),
        ports: _some(_one_of(**numbered, **{named: TEXT}), most),
    }
    ingress = record("action from", **common, **{"from": _some(_one_of(**inside), most)})
    egress = record("action to", **common, to=_some(_one_of(**inside, **outside), most))
    return record(
        " ".join(("subject", *fields)),
        **fields,
        subject=_one_of(**inside),
        ingress=array(ingress) | {"maxItems": most},
        egress=array(egress) | {"maxItems": most},
    )


def _schema(resource: Resource, actions: str, most: int, **fields: Object) -> Object:
    return record(
        "metadata spec",
        apiVersion=TEXT,
        kind=TEXT,
        metadata={"type": "object"},
        spec=_spec(resource, actions, most, **fields),
        status=OPAQUE,
    )


SCHEMAS: Final = {
    kinds.CLUSTER.kind: _schema(
        kinds.CLUSTER, "Accept Deny Pass", 25, tier=choice("Admin", "Baseline"), priority=_PRIORITY
    ),
    kinds.ADMIN.kind: _schema(kinds.ADMIN, "Allow Deny Pass", 100, priority=_PRIORITY),
    kinds.BASELINE.kind: checked(
        _schema(kinds.BASELINE, "Allow Deny", 100),
        "self.metadata.name == 'default'",
        'Only one baseline admin network policy with metadata.name="default" can be created in '
        "the cluster",
    ),
}


def _without_cidr_rule(schema: Any) -> Any:
    """Leave out ``isCIDR``, which Kubernetes 1.30 lacks; ``validation.py`` applies the rule."""
    if schema == _CIDR:
        return _UNCHECKED_CIDR
    if isinstance(schema, dict):
        return {key: _without_cidr_rule(value) for key, value in schema.items()}
    return schema


def _definition(resource: Resource) -> Object:
    schema = _without_cidr_rule(SCHEMAS[resource.kind])
    columns = [
        {"name": each.capitalize(), "type": "string", "jsonPath": f".spec.{each}"}
        for each in ("tier", "priority")
        if each in schema["properties"]["spec"]["properties"]
    ]
    columns.append({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"})
    version = {
        "name": resource.version,
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": schema},
        "subresources": {"status": {}},
        "additionalPrinterColumns": columns,
    }
    names = {
        "kind": resource.kind,
        "plural": resource.plural,
        "singular": resource.kind.lower(),
        "shortNames": [kinds.SHORT_NAMES[resource]],
    }
    spec = {"group": resource.group, "names": names, "scope": "Cluster", "versions": [version]}
    return {"metadata": {"name": resource.qualified}, "spec": spec}


DEFINITIONS: Final = tuple(map(_definition, kinds.RESOURCES))
