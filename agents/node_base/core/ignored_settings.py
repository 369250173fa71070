"""Finds the settings of a system pod that differ from what its daemons do; pure.

Settings are a container's command line and variables, and the keys of the ConfigMap.  A daemon
that reads one of them reports by itself what it cannot apply.  The others are compared with the
tables of the ``SystemPod``, and with the installed values.

A value that depends on the node stands as its field, such as ``$(status.hostIP)``, so that all
nodes report the same texts.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.setting_tables import (
    ACCEPTED,
    UNKNOWN,
    entry_of,
    flags_of,
    ignored,
    ignored_flags,
)
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.node_base.core.system_pod import SystemContainer, SystemPod
    from podwire.emulator.base.setting_tables import Table
    from podwire.emulator.kube.apimachinery.objects import Object

# From the kind ("configmap" or "secret") and name of an object that the pod uses, its data.
type Lookup = Callable[[str, str], Mapping[str, str] | None]

_REFERENCE: Final = re.compile(r"\$\(([^()]*)\)")
_SECRET: Final = "$(secret)"
_AS_INSTALLED: Final = "the daemon runs as if it were set"


def ignored_settings(
    system: SystemPod, own: SystemContainer, pod: Mapping[str, Any], lookup: Lookup
) -> list[str]:
    """Describe the settings of a container without effect; the first one has those of the pod."""
    spec = next(each for each in pod["spec"]["containers"] if each["name"] == own.name)
    variables = _variables(spec, lookup)
    found = [*_of_command(own, spec, variables), *_of_variables(own, spec, variables)]
    if own is system.containers[0]:
        found += _of_pod(system, pod["spec"], lookup)
        found += _of_config_map(system, spec, lookup("configmap", system.config_map))
    return [*dict.fromkeys(found)]


def ignored_variables(container: Object, table: Table, lookup: Lookup) -> Iterator[str]:
    """Describe the variables of a container that runs no daemon."""
    for name, value in _variables(container, lookup).items():
        yield from ignored(entry_of(table, name), value, f"the variable {name}")


def _variables(container: Object, lookup: Lookup) -> dict[str, str]:
    """Return the variables that a container declares."""
    found: dict[str, str] = {}
    for source in items(container, "envFrom"):
        prefix = source.get("prefix") or ""
        if name := dig(source, "configMapRef", "name"):
            found |= {prefix + key: text for key, text in (lookup("configmap", name) or {}).items()}
        elif name := dig(source, "secretRef", "name"):
            found |= {prefix + key: _SECRET for key in lookup("secret", name) or ()}
    for each in items(container, "env"):
        if reference := dig(each, "valueFrom", "configMapKeyRef"):
            value = (lookup("configmap", reference["name"]) or {}).get(reference["key"], "")
        elif path := dig(each, "valueFrom", "fieldRef", "fieldPath"):
            value = f"$({path})"
        else:
            value = _SECRET if each.get("valueFrom") else _expanded(each.get("value") or "", found)
        found[each["name"]] = value
    return found


def _expanded(text: str, variables: Mapping[str, str]) -> str:
    return _REFERENCE.sub(lambda match: variables.get(match[1], match[0]), text)


def _words(container: Object) -> list[str]:
    """Return the command line without the program."""
    return [*(container.get("command") or ())[1:], *(container.get("args") or ())]


def _of_command(own: SystemContainer, spec: Object, variables: Mapping[str, str]) -> Iterator[str]:
    program, usual = (spec.get("command") or own.command)[0], posixpath.basename(own.command[0])
    if posixpath.basename(program) != usual:
        yield f"the command {program} (the container runs {usual})"
        return
    flags = flags_of([_expanded(word, variables) for word in _words(spec)], own.switches)
    installed = flags_of(_words(own.spec()), own.switches)
    table = {**own.fixed_flags, **dict.fromkeys(own.read_flags, ACCEPTED)}
    yield from ignored_flags([each for each in flags if each not in installed], table)
    for name, _ in installed:
        if name not in dict(flags) and entry_of(table, name) != ACCEPTED:
            yield f"the removal of the flag --{name} ({_AS_INSTALLED})"


def _of_variables(
    own: SystemContainer, spec: Object, variables: Mapping[str, str]
) -> Iterator[str]:
    table = {**own.fixed_variables, **dict.fromkeys(own.read_variables, ACCEPTED)}
    # A variable that is only a part of other settings is judged there.
    texts = [*_words(spec), *(each.get("value") or "" for each in items(spec, "env"))]
    table = dict.fromkeys(_REFERENCE.findall(" ".join(texts)), ACCEPTED) | table
    installed = {x["name"]: x["value"] for x in items(own.spec(), "env") if "value" in x}
    for name, value in variables.items():
        if value != installed.get(name):
            yield from ignored(entry_of(table, name), value, f"the variable {name}")
    for name in installed:
        if name not in variables and entry_of(table, name) != ACCEPTED:
            yield f"the removal of the variable {name} ({_AS_INSTALLED})"


def _keys_of_variables(system: SystemPod, container: Object) -> dict[str, str]:
    """Return the keys of the system's ConfigMap, by the variables that have their values."""
    return {
        each["name"]: reference["key"]
        for each in items(container, "env")
        if (reference := dig(each, "valueFrom", "configMapKeyRef"))
        and reference["name"] == system.config_map
    }


def _of_pod(system: SystemPod, pod: Object, lookup: Lookup) -> Iterator[str]:
    if not pod.get("hostNetwork"):
        yield "hostNetwork: false (the daemons run in the node's network namespace)"
    for container in items(pod, "initContainers"):
        if container["name"] in system.skipped:
            # Those with values from the ConfigMap are judged as its keys.
            from_keys = dict.fromkeys(_keys_of_variables(system, container), ACCEPTED)
            # "kubectl set env" also gives them the first container's, which are judged there.
            shared = (x for x in items(container, "env") if x in items(pod["containers"][0], "env"))
            names = (each["name"] for each in shared)
            own = [name for name in names if entry_of(system.init_variables, name) is UNKNOWN]
            table = {**system.init_variables, **from_keys, **dict.fromkeys(own, ACCEPTED)}
            yield from ignored_variables(container, table, lookup)


def _of_config_map(
    system: SystemPod, container: Object, data: Mapping[str, str] | None
) -> Iterator[str]:
    place = f"ConfigMap {system.config_map}"
    if data is None:
        if system.mount_path:
            yield f"the removal of the pod's {place} (the daemon uses the installed settings)"
        return
    # The container's variables are judged with their values.
    accepted = {*system.read_keys, *_keys_of_variables(system, container).values()}
    for key, text in data.items():
        if key in system.key_checks:
            yield from system.key_checks[key](text)
        elif key not in accepted and text != system.data.get(key):
            yield from ignored(entry_of(system.fixed_keys, key), text, key, ": ", place)
