"""Decodes kind's configuration as strictly as kind does.

Sources: kind pkg/apis/config/v1alpha4/types.go and pkg/internal/apis/config/encoding/load.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

import yaml

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamlloader import UniqueLoader
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.spec.fields import type_name

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

API_VERSION: Final = "kind.x-k8s.io/v1alpha4"
HEADER: Final = {"apiVersion": API_VERSION, "kind": "Cluster"}


class _MapOf(NamedTuple):
    """The type of a mapping whose keys are the user's."""

    values: type


# A type is str, int, bool, _MapOf, a list of one type, or a dict of fields.
_PATCHES: Final = {
    "kubeadmConfigPatches": [str],
    "kubeadmConfigPatchesJSON6902": [{"group": str, "version": str, "kind": str, "patch": str}],
}
_MOUNT: Final = {
    "containerPath": str,
    "hostPath": str,
    "readOnly": bool,
    "selinuxRelabel": bool,
    "propagation": str,
}
_PORT_MAPPING: Final = {
    "containerPort": int,
    "hostPort": int,
    "listenAddress": str,
    "protocol": str,
}
_NODE: Final = {
    "role": str,
    "image": str,
    "labels": _MapOf(str),
    "extraMounts": [_MOUNT],
    "extraPortMappings": [_PORT_MAPPING],
    **_PATCHES,
}
_NETWORKING: Final = {
    "ipFamily": str,
    "apiServerPort": int,
    "apiServerAddress": str,
    "podSubnet": str,
    "serviceSubnet": str,
    "disableDefaultCNI": bool,
    "kubeProxyMode": str,
    "dnsSearch": [str],
}
_CLUSTER: Final = {
    "kind": str,
    "apiVersion": str,
    "name": str,
    "nodes": [_NODE],
    "networking": _NETWORKING,
    "featureGates": _MapOf(bool),
    "runtimeConfig": _MapOf(str),
    **_PATCHES,
    "containerdConfigPatches": [str],
    "containerdConfigPatchesJSON6902": [str],
}
# go-yaml reads these strings as booleans where a field is one.
_BOOLEAN_WORDS: Final = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF"), False),
}


class _Scalar(NamedTuple):
    """A number or boolean with its spelling: in a string field, ``1.10`` stays "1.10"."""

    text: str
    value: object


class _SpellingLoader(UniqueLoader):
    """Returns numbers and booleans as ``_Scalar``."""


def _construct_scalar(loader: Any, node: yaml.ScalarNode) -> _Scalar:
    return _Scalar(node.value, UniqueLoader.yaml_constructors[node.tag](loader, node))


for _tag in ("bool", "int", "float"):
    _SpellingLoader.add_constructor(f"tag:yaml.org,2002:{_tag}", _construct_scalar)


def parse(text: str) -> Object:
    """Decode the text of a configuration file; see ``decode``."""
    count = sum(each is not None for each in load_yaml(text))  # also checks syntax and size
    if count != 1:
        raise UsageError(
            f"expected one YAML document with a kind cluster configuration, found {count}"
        )
    return decode(next(each for each in yaml.load_all(text, _SpellingLoader) if each is not None))


def decode(document: object) -> Object:
    """The configuration with every field present; an omitted one is "", 0, False or empty.

    Raises UsageError for an unknown version or field, and for a value of the wrong type.
    """
    if not isinstance(document, dict):
        raise _wrong_type("the configuration", "a mapping", document)
    for field, expected in HEADER.items():
        if (found := _decode(document.get(field), str, field)) != expected:
            raise UsageError(f"unknown {field} {found!r}; write '{field}: {expected}'")
    config: Object = _decode(document, _CLUSTER, "")
    return config


def default_node() -> Object:
    """A node without settings."""
    node: Object = _decode(None, _NODE, "")
    return node


def _decode(value: object, wanted: Any, path: str) -> Any:
    if isinstance(wanted, type):
        return wanted() if value is None else _decode_scalar(value, wanted, path)
    if isinstance(wanted, list):
        if not isinstance(value, list | None):
            raise _wrong_type(path, "a list", value)
        items = ((at, item) for at, item in enumerate(value or ()) if item is not None)
        return [_decode(item, wanted[0], f"{path}[{at}]") for at, item in items]
    if not isinstance(value, dict | None):
        raise _wrong_type(path, "a mapping", value)
    given = {_decode(key, str, path): item for key, item in (value or {}).items()}
    prefix = f"{path}." if path else ""
    if isinstance(wanted, _MapOf):
        return {key: _decode(item, wanted.values, prefix + key) for key, item in given.items()}
    for key in given:
        if key not in wanted:
            raise UsageError(f"{prefix}{key}: unknown field (known: {', '.join(wanted)})")
    return {key: _decode(given.get(key), each, prefix + key) for key, each in wanted.items()}


def _decode_scalar(found: object, wanted: type, path: str) -> object:
    value = found.value if isinstance(found, _Scalar) else found
    if wanted is str and isinstance(found, _Scalar):
        return found.text
    if wanted is str and isinstance(value, int | float):
        return str(value).lower()
    if wanted is bool and isinstance(value, str):
        value = _BOOLEAN_WORDS.get(value, value)
    if type(value) is not wanted:
        names = {str: "a string", int: "an integer", bool: "true or false"}
        raise _wrong_type(path, names[wanted], found)
    return value


def _wrong_type(path: str, expected: str, found: object) -> UsageError:
    if isinstance(found, _Scalar):
        shown = found.text
    else:
        shown = repr(found) if isinstance(found, str) else type_name(found)
    return UsageError(f"{path}: expected {expected}, found {shown}")
