"""Objects as YAML and JSON, in the style of Go's encoders."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final

import yaml

from podwire.emulator.kube.manifests.scalars import plain_scalar

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release

_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")
# Longer lines were folded until about 2020.
OLD_WIDTH: Final = 80


class _Dumper(yaml.SafeDumper):
    """Quotes text that would be read as something else, and writes lines as they are."""

    quotes_times = True

    def ignore_aliases(self, data: Any) -> bool:
        return True


class _OldDumper(_Dumper):
    quotes_times = False


def _represent_text(dumper: _Dumper, text: str) -> yaml.ScalarNode:
    tag = "tag:yaml.org,2002:str"
    if "\n" in text:
        return dumper.represent_scalar(tag, text, style="|")
    if not dumper.quotes_times and _TIME.fullmatch(text):
        return dumper.represent_scalar("tag:yaml.org,2002:timestamp", text)
    resolve: Callable[..., str] = dumper.resolve
    seems = resolve(yaml.ScalarNode, text, (True, False))
    # PyYAML has a special tag for "*", "&" and "!", which Go writes in single quotes.
    is_other = seems not in (tag, "tag:yaml.org,2002:yaml") or not isinstance(
        plain_scalar(text), str
    )
    return dumper.represent_scalar(tag, text, style='"' if is_other else None)


_Dumper.add_representer(str, _represent_text)


def to_yaml(obj: Any, release: Release) -> str:
    """The YAML of an object."""
    old = not release.is_current
    text: str = yaml.dump(
        obj,
        Dumper=_OldDumper if old else _Dumper,
        width=OLD_WIDTH if old else float("inf"),
        allow_unicode=True,
        default_flow_style=False,
    )
    return text


def to_json(obj: Any) -> str:
    """The indented JSON of an object."""
    text = json.dumps(obj, indent=4, sort_keys=True, ensure_ascii=False)
    for character in "<>&":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text + "\n"


def as_list(objects: list[Any], release: Release) -> dict[str, Any]:
    """The List that ``get`` prints for several objects."""
    metadata = {"resourceVersion": ""} | ({} if release.is_current else {"selfLink": ""})
    return {"apiVersion": "v1", "kind": "List", "items": objects, "metadata": metadata}


def without_managed_fields(obj: Any) -> Any:
    """The object as it is shown."""
    (obj.get("metadata") or {}).pop("managedFields", None)
    return obj


def exported(obj: Any) -> Any:
    """``--export``: without what belongs to this cluster and moment."""
    metadata = obj.get("metadata") or {}
    for field in (
        "uid",
        "resourceVersion",
        "namespace",
        "selfLink",
        "managedFields",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ):
        metadata.pop(field, None)
    metadata["creationTimestamp"] = None
    if "generation" in metadata:
        metadata["generation"] = 1
    if obj.get("kind") == "Service":
        obj["status"] = {"loadBalancer": {}}
        spec = obj["spec"]
        if spec.get("clusterIP") != "None":
            spec.pop("clusterIP", None)
            spec.pop("clusterIPs", None)
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    elif "status" in obj:
        obj["status"] = {}
    return obj
