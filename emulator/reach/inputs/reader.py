"""Reads files, directories, standard input and objects into ``Inputs``."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.apimachinery.objects import copy_json, name_of, namespace_of
from podwire.emulator.reach.inputs.model import Document, Inputs, group_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_NAMESPACED: Final = (
    "Pod Deployment ReplicaSet ReplicationController StatefulSet DaemonSet Job CronJob Service "
    "Endpoints EndpointSlice ServiceAccount Role RoleBinding NetworkPolicy NetworkSet"
)
_GLOBAL: Final = (
    "Namespace Node ServiceCIDR ClusterRole ClusterRoleBinding MutatingWebhookConfiguration "
    "ValidatingWebhookConfiguration APIService ClusterNetworkPolicy AdminNetworkPolicy "
    "BaselineAdminNetworkPolicy GlobalNetworkPolicy GlobalNetworkSet Tier IPPool"
)


def read(
    sources: Sequence[str | os.PathLike[str] | Mapping[str, Any]], *, namespace: str = "default"
) -> Inputs:
    """Read the sources in their order; ``-`` is standard input, and a mapping is an object."""
    found: dict[tuple[str, ...], Document] = {}
    skipped: Counter[str] = Counter()
    for source in sources:
        for each in _documents(source):
            obj, kind = each.object, each.object["kind"]
            if kind in _NAMESPACED.split():
                obj["metadata"]["namespace"] = namespace_of(obj) or namespace
            elif kind not in _GLOBAL.split():
                skipped[kind] += 1
                continue
            if obj["apiVersion"].endswith(".org/v3"):
                obj["apiVersion"] = f"crd.{group_of(obj)}/v1"
            found[kind, namespace_of(obj), name_of(obj), group_of(obj)] = each
    return Inputs(tuple(found[key] for key in sorted(found)), (), (), skipped)


def _documents(source: str | os.PathLike[str] | Mapping[str, Any]) -> Iterator[Document]:
    if isinstance(source, Mapping):
        yield from _flatten(copy_json(dict(source)), "object:1")
        return
    path = Path(source)
    for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
        if file is path or file.suffix in (".yaml", ".yml", ".json"):
            for value in load_yaml(read_text_file(os.fspath(file))):
                yield from _flatten(value, f"{file}:1")


def _flatten(value: Any, origin: str) -> Iterator[Document]:
    if not isinstance(value, dict) or "kind" not in value or "apiVersion" not in value:
        return
    if not value["kind"].endswith("List"):
        yield Document(value, origin)
        return
    inherited = {"kind": value["kind"].removesuffix("List"), "apiVersion": value["apiVersion"]}
    for item in value.get("items") or ():
        yield from _flatten(inherited | item, origin)
