"""Lists how a system container's settings differ from earlier ones; pure.

The earlier settings are the versions in the journal, the newest first, and last the installed ones.
A daemon reads them only when it starts, so they are compared with what it has read, and not with
today's objects.  Each ``Edit`` has the settings without one difference, with which a daemon can
repeat a decision.
"""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.pod_network.config_maps import differences, parsed, shown
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.changes import trials
from podwire.emulator.kube.changes.records import ObjectKey
from podwire.emulator.kube.counterfactuals import MAX_VARIANTS
from podwire.emulator.kube.manifests.writer.documents import write_yaml

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.node_base.core.system_pod import Settings, SystemPod
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.changes.reading import ObjectJournal

_RESTORE: Final = "Use the value that fits this cluster"


class Edit(NamedTuple):
    """A difference: ``setting`` is a clause that names it, and ``commands`` undo it."""

    subject: tuple[str, str, str]
    setting: str
    reverted: Settings
    commands: Sequence[Sequence[str]]
    remedy: str

    def reason(self, kind: str, consequence: str) -> Reason:
        """Return it as the cause of a consequence."""
        cause = f"{self.setting}, so {consequence}."
        return Reason(kind, cause, self.remedy, self.commands, subject=self.subject)


def edits(
    system: SystemPod, settings: Settings, current: Mapping[str, str], journal: ObjectJournal
) -> Iterator[Edit]:
    """Yield the edited settings, parts before the whole; the ConfigMap now has ``current``."""
    config_map = ObjectKey("", "ConfigMap", system.namespace, system.config_map)
    daemon_set = ObjectKey("apps", "DaemonSet", system.namespace, system.name)
    own = trials.part_of(journal, lambda key: key in (config_map, daemon_set))
    for change in reversed(own.changes[-trials.MAX_CHANGES :]):
        earlier = change["before"]
        if earlier is None or change["is_partial"]:
            continue
        if earlier["kind"] == "ConfigMap":
            data = earlier.get("data") or {}
            found = _of_config_map(system, settings, current, data, "Undo that change")
            yield from islice(found, MAX_VARIANTS)
        for container in items(earlier, "spec", "template", "spec", "containers"):
            if container["name"] == system.containers[0].name:
                yield from _of_container(system, settings, container, "Undo that change")
    found = _of_config_map(system, settings, current, system.data, _RESTORE)
    yield from islice(found, MAX_VARIANTS)
    yield from _of_container(system, settings, system.containers[0].spec(), _RESTORE)


def _place(system: SystemPod, key: str) -> str:
    return f"{key} of ConfigMap {system.namespace}/{system.config_map}"


def _of_config_map(
    system: SystemPod,
    settings: Settings,
    current: Mapping[str, str],
    earlier: Mapping[str, str],
    action: str,
) -> Iterator[Edit]:
    def edit(key: str, setting: str, reverted: str, repaired: str | None) -> Edit:
        subject = "ConfigMap", system.config_map, system.namespace
        before = settings._replace(data={**settings.data, key: reverted})
        if repaired is None:
            text = f"{system.name} still runs with {setting} from an earlier {_place(system, key)}"
            return Edit(subject, text, before, [system.restart()], "Restart its pods")
        patch = _patch(system, f"configmap/{system.config_map}", {"data": {key: repaired}})
        remedy = f"{action}, and restart the pods"
        text = f"{_place(system, key)} has {setting}"
        return Edit(subject, text, before, [patch, system.restart()], remedy)

    for key in system.read_keys:
        first, text = earlier.get(key), settings.data.get(key)
        if first is None or text == first:
            continue
        used, installed, now = parsed(text), parsed(first), parsed(current.get(key))
        fields = [*differences(used, installed)] if used else []
        settled = [f"{'.'.join(path)}: {shown(value)}" for path, value, _ in fields]
        for (path, value, default), setting in zip(fields, settled, strict=True):
            is_current = (path, value, default) in differences(now, installed)
            repaired = _text(_with(now, path, default), first) if is_current else None
            yield edit(key, setting, _text(_with(used, path, default), first), repaired)
        whole = ", ".join(settled) or "no valid settings"
        yield edit(key, whole, first, first if now == used else None)


def _of_container(
    system: SystemPod, settings: Settings, first: Object, action: str
) -> Iterator[Edit]:
    own, spec = system.containers[0], settings.container
    subject = "DaemonSet", system.name, system.namespace

    def edit(setting: str, reverted: Settings, **fields: Any) -> Edit:
        body = {"spec": {"template": {"spec": {"containers": [{"name": own.name, **fields}]}}}}
        text = f"DaemonSet {system.namespace}/{system.name} has {setting}"
        patch = _patch(system, f"daemonset/{system.name}", body)
        return Edit(subject, text, reverted, [patch], action)

    # The last one covers several flags that have the same effect.
    for flags in (*((each,) for each in own.read_flags), own.read_flags):
        without = replace(own, read_flags=flags).fixed_words
        used, default = (
            [word for word in words if word not in without(words)]
            for words in (settings.argv, [*first.get("command", ()), *first.get("args", ())])
        )
        if used != default:
            fields = {name: without(spec.get(name) or ()) for name in ("command", "args")}
            fields["args"] += default
            changed = {name: each for name, each in fields.items() if each != spec.get(name, [])}
            reverted = settings._replace(argv=[*without(settings.argv), *default])
            yield edit(" ".join(used) or f"no --{flags[0]}", reverted, **changed)
    before, after = ({x["name"]: x for x in each.get("env", ())} for each in (first, spec))
    for name in own.read_variables:
        if before.get(name) != after.get(name):
            value = before.get(name, {}).get("value", "")
            entry = {"valueFrom": None, **before[name]} if name in before else {"$patch": "delete"}
            reverted = settings._replace(env={**settings.env, name: value})
            setting = f"{name}={settings.env.get(name, '')}"
            yield edit(setting, reverted, env=[{"name": name, **entry}])


def _patch(system: SystemPod, target: str, body: Object) -> list[str]:
    text = json.dumps(body, separators=(",", ":"))
    return ["kubectl", "-n", system.namespace, "patch", target, "-p", text]


def _with(document: Object, path: Sequence[str], value: Any) -> Object:
    inner = _with(document[path[0]], path[1:], value) if path[1:] else value
    changed = {**document, path[0]: inner}
    return {key: each for key, each in changed.items() if key != path[0] or each is not None}


def _text(document: Object, installed: str) -> str:
    """Write a document in the format of the installed file."""
    if not any(differences(document, parsed(installed))):
        return installed
    if installed.startswith("{"):
        return json.dumps(document, indent=2, default=str) + "\n"
    return write_yaml(document)
