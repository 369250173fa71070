"""Secret: confidential data for pods (pkg/registry/core/secret)."""

from __future__ import annotations

import base64
import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    count_at,
    printer_of,
    text_at,
)
from podwire.emulator.kube.apimachinery.kinds.core.validation.configdata import (
    validate_data_update,
    validate_secret_data,
)
from podwire.emulator.kube.apimachinery.objects import dig, sub
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_NEEDED: Final = {
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
}
_OF_REGISTRIES: Final = ("kubernetes.io/dockercfg", "kubernetes.io/dockerconfigjson")


def _set_defaults(obj: Object) -> None:
    """``stringData`` is written into ``data``."""
    if not obj.get("type"):
        obj["type"] = "Opaque"
    plain = obj.pop("stringData", None)
    if isinstance(plain, dict):
        data = sub(obj, "data")
        for key, value in plain.items():
            data[key] = base64.b64encode(str(value).encode()).decode()
    if not obj.get("data"):
        obj.pop("data", None)


def _validate(obj: Object) -> list[FieldError]:
    """Validate the data, and require the keys or annotation that the Secret's type needs."""
    data, kind = obj.get("data") or {}, str(obj.get("type"))
    out = validate_secret_data(obj)
    if kind == "kubernetes.io/service-account-token":
        name = "kubernetes.io/service-account.name"
        if not dig(obj, "metadata", "annotations", name):
            out.append(fe.required(f"metadata.annotations[{name}]"))
    elif kind == "kubernetes.io/basic-auth":
        # One of the two is enough.
        if not data.keys() & {"username", "password"}:
            out += [fe.required("data[username]"), fe.required("data[password]")]
    else:
        out += [fe.required(f"data[{key}]") for key in _NEEDED.get(kind, ()) if key not in data]
        if kind in _OF_REGISTRIES and not out:
            out += _validate_json(data[_NEEDED[kind][0]], f"data[{_NEEDED[kind][0]}]")
    return out


def _validate_json(encoded: str, where: str) -> list[FieldError]:
    try:
        if isinstance(json.loads(base64.b64decode(encoded)), dict):
            return []
        text = "json: cannot unmarshal into Go value of type map[string]interface {}"
    except ValueError as error:
        text = str(error)
    return [fe.invalid(where, "<secret contents redacted>", text)]


def _advise(obj: Object) -> list[str]:
    """Warn about a TLS Secret whose parts are not PEM; upstream also parses them."""
    if obj["type"] != "kubernetes.io/tls":
        return []
    for key, part in (("tls.crt", "certificate"), ("tls.key", "key")):
        if b"-----BEGIN " not in base64.b64decode(obj["data"][key]):
            return [f"tls: failed to find any PEM data in {part} input"]
    return []


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Secret",
    plural="secrets",
    schema="core.v1.Secret",
    printer=printer_of(
        NAME,
        Column("Type", "Type of the object.", cell=text_at("type")),
        Column("Data", "Number of keys.", cell=count_at("data")),
        AGE,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=_advise,
        validate_update=validate_data_update,
        immutable=(Immutable("type"),),
        selectable_fields=lambda obj: {"type": obj.get("type")},
    ),
)
