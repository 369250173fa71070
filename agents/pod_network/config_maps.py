"""Compares two versions of the ConfigMap of a system pod; pure."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object


def unapplied(
    namespace: str, name: str, read: Mapping[str, str | None], current: Mapping[str, str]
) -> Iterator[str]:
    """Name the fields that have changed since a container has ``read`` some of the keys."""
    place = f"ConfigMap {namespace}/{name}"
    for key, earlier in read.items():
        if (text := current.get(key)) == earlier:
            continue
        after, before = parsed(text), parsed(earlier)
        for path, now, then in differences(after, before):
            yield f"{'.'.join(path)} is {shown(now)} in {key} of {place}, but was {shown(then)}"
        if not after and not before:
            yield f"{key} is {shown(text)} in {place}, but was {shown(earlier)}"


def parsed(text: str | None) -> Object:
    """Return the mapping in a file; it is empty if the file is not one."""
    from podwire.emulator.base.files.yamltext import load_yaml

    try:
        document = next(iter(load_yaml(text or "")), None)
    except UsageError:
        return {}
    return document if isinstance(document, dict) else {}


def differences(one: Object, other: Object) -> Iterator[tuple[tuple[str, ...], Any, Any]]:
    """Yield the path and both values of each field that differs; None stands for a missing one."""
    for key in {**one, **other}:
        this, that = one.get(key), other.get(key)
        if isinstance(this, dict) and isinstance(that, dict):
            for path, first, second in differences(this, that):
                yield (str(key), *path), first, second
        elif this != that:
            yield (str(key),), this, that


def shown(value: Any) -> str:
    """Write the value of a field for a message."""
    return "unset" if value is None else json.dumps(value, ensure_ascii=False, default=str)


def with_changed_lines(
    data: Mapping[str, str], before: Mapping[str, str], after: Mapping[str, str]
) -> dict[str, str]:
    """Apply a change of default texts to a ConfigMap's data, except to the lines that were edited.

    The texts in ``before`` and ``after`` must correspond line by line.
    """
    changed = dict(data)
    for key in data.keys() & before.keys():
        lines = dict(zip(before[key].split("\n"), after[key].split("\n"), strict=True))
        changed[key] = "\n".join(lines.get(line, line) for line in data[key].split("\n"))
    return changed
