"""Generates small objects from few values, so that the writes of a sequence overlap."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

Obj = dict[str, Any]
type Part = Callable[[random.Random], Any]

GROUP: Final = "patches.example.com"


def one_of(*values: Any) -> Part:
    return lambda rng: rng.choice(values)


def struct(required: Obj | None = None, **optional: Any) -> Part:
    """An object with each optional member in half of the cases; a member may be a constant."""

    def make(rng: random.Random) -> Obj:
        chosen = {key: part for key, part in optional.items() if rng.random() < 0.5}
        members = ((required or {}) | chosen).items()
        return {key: part(rng) if callable(part) else part for key, part in members}

    return make


def some(*items: Any, least: int = 0) -> Part:
    """A list of some of the items, in any order."""

    def make(rng: random.Random) -> list[Any]:
        chosen = rng.sample(items, rng.randint(least, len(items)))
        return [item(rng) if callable(item) else item for item in chosen]

    return make


def keyed(key: str, values: str, required: Obj, least: int = 0, **optional: Any) -> Part:
    items = (struct({key: value, **required}, **optional) for value in values)
    return some(*items, least=least)


_TEXT: Final = one_of("1", "2")
_NUMBER: Final = one_of(1, 2)
_MAP: Final = struct(a=_TEXT, b=_TEXT, c=_TEXT)
_OWNER: Final = {"apiVersion": "v1", "kind": "Secret", "name": _TEXT}
METADATA: Final = struct(
    labels=_MAP,
    annotations=_MAP,
    finalizers=some("a.example/x", "b.example/x", "c.example/x", "d.example/x"),
    ownerReferences=keyed("uid", "ab", _OWNER, blockOwnerDeletion=False),
)
_IMAGE: Final = {"image": one_of("image:1", "image:2")}
_POD_SPEC: Final = struct(
    {
        "containers": keyed(
            "name",
            "abcd",
            _IMAGE,
            least=1,
            env=keyed("name", "ABC", {}, value=_TEXT),
            args=some("x", "y"),
            ports=some(struct({"containerPort": 80}, protocol="TCP"), {"containerPort": 81}),
            resources=struct(limits=struct(cpu=one_of("500m", "0.5", 1))),
            tty=one_of(True, False),
        )
    },
    nodeSelector=_MAP,
    volumes=some(
        struct({"name": "v", "emptyDir": {}}), {"name": "w", "secret": {"secretName": "s"}}
    ),
    tolerations=some({"key": "a", "operator": "Exists"}),
    securityContext=struct(runAsUser=one_of(0, 1)),
)
_CONDITIONS: Final = keyed("type", "ABC", {"status": one_of("True", "False")}, reason="Why")
_FREE: Final = struct(
    a=_NUMBER, b=some(1, 2), c=struct(d=_TEXT, e=struct(f=_TEXT)), g=one_of(1, {"h": 1}, [1])
)
_CUSTOM_SPEC: Final = struct(
    replicas=_NUMBER,
    mode=one_of("fast", "slow"),
    parts=keyed("id", "abcd", {}, size=_NUMBER, zone="near", notes=_MAP),
    tags=some("a", "b", "c"),
    steps=some({"run": "a"}, {"run": "b"}),
    selector=_MAP,
    groups=struct(a=struct(size=_NUMBER), b=struct(size=_NUMBER)),
    free=_FREE,
)
_CUSTOM_STATUS: Final = struct(replicas=_NUMBER, conditions=_CONDITIONS)


class Kind(NamedTuple):
    """A kind with the generators of its content, which is all but the metadata and the status."""

    name: str
    api_version: str
    content: Part
    status: Part | None = None
    has_scale: bool = False
    # What may change after the creation; None if everything may.
    mutable: Part | None = None


KINDS: Final = (
    Kind("ConfigMap", "v1", struct({"data": struct({"z": _TEXT}, a=_TEXT, b=_TEXT)})),
    Kind(
        "Deployment",
        "apps/v1",
        struct(
            {
                "spec": struct(
                    {
                        "selector": {"matchLabels": {"app": "a"}},
                        "template": struct(
                            {
                                "metadata": struct({"labels": struct({"app": "a"}, b=_TEXT)}),
                                "spec": _POD_SPEC,
                            }
                        ),
                    },
                    replicas=one_of(0, 1, 2),
                    paused=one_of(True, False),
                    strategy=struct(rollingUpdate=struct(maxSurge=_NUMBER)),
                )
            }
        ),
        struct(observedGeneration=_NUMBER, conditions=_CONDITIONS),
        has_scale=True,
    ),
    Kind(
        "Pod",
        "v1",
        struct(
            {
                "spec": struct(
                    {"containers": [{"name": "a", "image": "image:1"}]}, nodeSelector={"a": "1"}
                )
            }
        ),
        struct(message=_TEXT, conditions=_CONDITIONS),
        mutable=struct(spec=struct({"containers": some(struct({"name": "a", **_IMAGE}), least=1)})),
    ),
    Kind(
        "Service",
        "v1",
        struct(
            {
                "spec": struct(
                    {
                        "ports": some(
                            *(
                                struct({"name": f"p{n}", "port": n}, targetPort=_NUMBER)
                                for n in (1, 2, 3)
                            ),
                            {"name": "dns", "port": 53, "protocol": "UDP"},
                            least=1,
                        )
                    },
                    selector=_MAP,
                    publishNotReadyAddresses=one_of(True, False),
                    externalIPs=some("192.0.2.1", "192.0.2.2"),
                )
            }
        ),
    ),
    Kind("Widget", f"{GROUP}/v1", struct({"spec": _CUSTOM_SPEC}), _CUSTOM_STATUS, has_scale=True),
    Kind("Gadget", f"{GROUP}/v1", struct({"spec": _CUSTOM_SPEC}, status=_CUSTOM_STATUS)),
)


def _object(**properties: Obj) -> Obj:
    return {"type": "object", "properties": properties}


def _list(items: Obj, list_type: str = "", *keys: str) -> Obj:
    extensions = {"x-kubernetes-list-type": list_type, "x-kubernetes-list-map-keys": [*keys]}
    return {"type": "array", "items": items} | {k: v for k, v in extensions.items() if v}


def _definition(kind: str, schema: Obj, **version: Obj) -> Obj:
    plural = f"{kind.lower()}s"
    served = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [served | version],
        },
    }


_STRING: Final = {"type": "string"}
_INTEGER: Final = {"type": "integer"}
_STRINGS: Final = {"type": "object", "additionalProperties": _STRING}
_OPEN: Final = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
_PART: Final = _object(id=_STRING, zone=_STRING | {"default": "far"}, size=_INTEGER, notes=_STRINGS)
_CONDITION: Final = _object(type=_STRING, status=_STRING, reason=_STRING) | {"required": ["type"]}
# A Widget has list types, and a Gadget has no schema.
DEFINITIONS: Final = (
    _definition(
        "Widget",
        _object(
            spec=_object(
                replicas=_INTEGER | {"default": 1},
                mode=_STRING | {"default": "slow"},
                parts=_list(_PART | {"required": ["id"]}, "map", "id", "zone"),
                tags=_list(_STRING, "set"),
                steps=_list(_object(run=_STRING)),
                selector=_STRINGS | {"x-kubernetes-map-type": "atomic"},
                groups={"type": "object", "additionalProperties": _object(size=_INTEGER)},
                free=_object(b=_list(_INTEGER, "set")) | _OPEN,
            ),
            status=_object(replicas=_INTEGER, conditions=_list(_CONDITION, "map", "type")),
        ),
        subresources={
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.replicas",
                "statusReplicasPath": ".status.replicas",
            },
        },
    ),
    _definition("Gadget", _OPEN),
)
