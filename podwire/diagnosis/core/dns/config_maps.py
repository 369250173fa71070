"""Lists the files that ConfigMaps give a replica of CoreDNS, and how these have changed.

A pod gets the new text of a ConfigMap only after a minute or so.  Its review therefore gets the
present texts with the request, and those that the journal's undos would restore.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.views.objects import machine_of
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.changes.commands import commands_for

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import ConfigFile, ConfigUndo
    from podwire.emulator.kube.changes.undo import Undo

COREFILE_KEY: Final = "Corefile"
# This limits the size of a request, which has the texts of each undo.
MAX_UNDOS_SENT: Final = 48


def _volumes(pod: Object) -> Iterator[tuple[str, Object]]:
    """Yield the name of each volume of a pod with each ConfigMap that it shows."""
    for volume in items(pod, "spec", "volumes"):
        for source in (volume, *items(volume, "projected", "sources")):
            if dig(source, "configMap", "name"):
                yield volume["name"], source["configMap"]


def corefile_source(pod: Object, evidence: Evidence) -> Object | None:
    """Return the ConfigMap with a Corefile that a pod mounts, or None."""
    for _, source in _volumes(pod):
        config_map = evidence.get("ConfigMap", source["name"], NAMESPACE)
        if dig(config_map, "data", COREFILE_KEY) is not None:
            return config_map
    return None


def _paths(pod: Object, config_map: Object | None) -> dict[str, str]:
    """Return the keys of a ConfigMap, except the Corefile, by their paths in a pod's container."""
    if config_map is None:
        return {}
    keys = [key for key in config_map.get("data") or {} if key != COREFILE_KEY]
    paths = {}
    for volume, source in _volumes(pod):
        if source["name"] != name_of(config_map):
            continue
        entries = source.get("items") or [{"key": key, "path": key} for key in keys]
        for mount in items(pod["spec"]["containers"][0], "volumeMounts"):
            for entry in entries if mount["name"] == volume else ():
                if entry["key"] in keys and (path := _mounted_at(entry["path"], mount)):
                    paths[path] = entry["key"]
    return paths


def _mounted_at(path: str, mount: Object) -> str:
    """Return where a mount shows a file of its volume, or "" if it does not."""
    relative = posixpath.relpath(f"/{path}", f"/{mount.get('subPath') or ''}")
    if relative.partition("/")[0] == "..":
        return ""
    return posixpath.normpath(posixpath.join("/", mount["mountPath"], relative))


def mounted_files(pod: Object, evidence: Evidence) -> dict[str, ConfigFile]:
    """Return the files, except the Corefile, that ConfigMaps give a pod."""
    files: dict[str, ConfigFile] = {}
    for _, source in _volumes(pod):
        config_map = evidence.get("ConfigMap", source["name"], NAMESPACE)
        if config_map is None or source["name"] == "kube-root-ca.crt":
            continue
        for path, key in _paths(pod, config_map).items():
            files[path] = {
                "config_map": source["name"],
                "key": key,
                "text": config_map["data"][key],
            }
    return files


def config_undos(pod: Object, evidence: Evidence) -> list[ConfigUndo]:
    """Return the undos of changes to the ConfigMaps of a pod, the newest and smallest first."""
    mounted = [Subject("ConfigMap", source["name"], NAMESPACE) for _, source in _volumes(pod)]
    undos = search(evidence).about(*mounted).where(_changes_files).undos
    return [_config_undo(undo, pod, evidence) for undo in undos[:MAX_UNDOS_SENT]]


def _changes_files(undo: Undo) -> bool:
    """Return whether an undo changes the files of a ConfigMap, without removing the Corefile."""
    today, restored = dig(undo.current, "data") or {}, dig(undo.result, "data") or {}
    return today != restored and (COREFILE_KEY not in today or COREFILE_KEY in restored)


def _config_undo(undo: Undo, pod: Object, evidence: Evidence) -> ConfigUndo:
    files: dict[str, str | None] = dict.fromkeys(_paths(pod, undo.current))
    for path, key in _paths(pod, undo.result).items():
        files[path] = dig(undo.result, "data", key)
    node = machine_of(pod["spec"].get("nodeName", ""), evidence)
    return {
        "config_map": undo.key.name,
        "time": undo.change["time"],
        "clause": undo.clause,
        "action": _action(undo),
        "commands": commands_for(undo.current, undo.result, node),
        "corefile": dig(undo.result, "data", COREFILE_KEY),
        "files": files,
    }


def _action(undo: Undo) -> str:
    """Return what an undo does to a ConfigMap, as an imperative."""
    if undo.current is None:
        return "create the ConfigMap again"
    if undo.result is None:
        return "delete the ConfigMap"
    noun = "lines" if all(part.line for part in undo.differences) else "entries"
    if all(part.before is None for part in undo.differences):
        return f"remove the added {noun}"
    if all(part.after is None for part in undo.differences):
        return f"put the removed {noun} back"
    return f"restore the former {noun}"
