"""Describes kinds without a dedicated describer: all their fields, as a tree."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import (
    Lines,
    Related,
    describe_events,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_ACRONYMS: Final = ("API", "URL", "UID", "OSB", "GUID")
_DESCRIBED: Final = ("name", "namespace", "labels", "annotations", "managedFields")


def describe_any(lines: Lines, obj: Object, related: Related) -> None:
    """Any object."""
    lines.heading(obj)
    metadata = {name: value for name, value in obj["metadata"].items() if name not in _DESCRIBED}
    _tree(lines, {**obj, "metadata": metadata}, 0)
    describe_events(lines, related)


def _tree(lines: Lines, content: Object, level: int) -> None:
    for name in sorted(content):
        value, title = content[name], _title(name)
        if isinstance(value, dict):
            lines.add(f"{title}:", level)
            _tree(lines, value, level + 1)
        elif isinstance(value, list):
            lines.add(f"{title}:", level)
            for each in value:
                if isinstance(each, dict):
                    _tree(lines, each, level + 1)
                else:
                    lines.add(_shown(each), level + 1)
        else:
            lines.field(title, _shown(value), level)


def _shown(value: Any) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return "<nil>" if value is None else str(value)


def _title(name: str) -> str:
    """``Resource Version`` of resourceVersion."""
    words = re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|\d+|[^\w]+", name) or [name]
    return " ".join(
        word.upper() if word.upper() in _ACRONYMS else word[:1].upper() + word[1:] for word in words
    )


def describe_namespace(lines: Lines, namespace: Object, related: Related) -> None:
    """A namespace; quotas and limits have separate descriptions."""
    lines.field("Name", namespace["metadata"]["name"])
    lines.labels("Labels", namespace["metadata"].get("labels"))
    lines.annotations(namespace)
    lines.field("Status", (namespace.get("status") or {}).get("phase") or "")
    is_current = lines.release.is_current
    limits = "No LimitRange resource." if is_current else "No resource limits."
    for text in ("", "No resource quota.", "", limits):
        lines.add(text)


def describe_config_map(lines: Lines, config: Object, related: Related) -> None:
    """A ConfigMap with its texts."""
    lines.heading(config)
    for text in ("", "Data", "===="):
        lines.add(text)
    for name, value in sorted((config.get("data") or {}).items()):
        for text in (f"{name}:", "----", value, ""):
            lines.add(text)
    if lines.release.is_current:
        for text in ("", "BinaryData", "===="):
            lines.add(text)
        for name, value in sorted((config.get("binaryData") or {}).items()):
            lines.add(f"{name}: {len(value) * 3 // 4} bytes")
        lines.add("")
    describe_events(lines, related)


def describe_secret(lines: Lines, secret: Object, related: Related) -> None:
    """A Secret; only the sizes of what is in it."""
    lines.heading(secret)
    lines.add("")
    lines.field("Type", secret.get("type"))
    for text in ("", "Data", "===="):
        lines.add(text)
    for name, value in sorted((secret.get("data") or {}).items()):
        size = len(value.rstrip("=")) * 3 // 4
        lines.field(name, f"{size} bytes")


def describe_service_account(lines: Lines, account: Object, related: Related) -> None:
    """A ServiceAccount and the Secrets it names."""
    lines.heading(account)
    titles = {"Image pull secrets": "imagePullSecrets"}
    if not lines.release.is_current:
        titles["Mountable secrets"] = "secrets"
        titles["Tokens"] = "secrets"
    for title, field in titles.items():
        lines.many(title, [each["name"] for each in account.get(field) or ()])
    describe_events(lines, related)
