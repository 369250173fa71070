"""Objects as YAML and JSON, in the style of Go's encoders."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.manifests.writer.documents import KUBECTL, OLD_KUBECTL, write_yaml

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release


def to_yaml(obj: Any, release: Release) -> str:
    """The YAML of an object."""
    return write_yaml(obj, KUBECTL if release.is_current else OLD_KUBECTL)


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
