"""kubectl label and annotate."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTING,
    SWITCH,
    WRITING,
    Verb,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import (
    report,
    send_patch,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def label(kube: Session) -> int:
    """Set, remove (``key-``) or list labels or annotations."""
    field = "labels" if kube.verb == "label" else "annotations"
    words = kube.args.words
    changes = [word for word in words if "=" in word or (word.endswith("-") and word != "-")]
    if not changes and not kube.args.on("list"):
        raise UsageError(f"at least one {field.removesuffix('s')} update is required")
    wanted: dict[str, str | None] = {}
    for change in changes:
        key, equals, value = change.partition("=")
        wanted[key if equals else change.removesuffix("-")] = value if equals else None
    found = await read_selected(kube, [word for word in words if word not in changes])
    for kind, obj in found:
        before = obj["metadata"].get(field) or {}
        _check(kube, before, wanted)
        is_changed = any(before.get(key) != value for key, value in wanted.items())
        patch = {"metadata": {field: wanted}}
        result = await send_patch(kube, kind, obj, patch, "merge") if is_changed else obj
        if not kube.args.on("list"):
            report(kube, kind, result, _outcome(kube, wanted, is_changed=is_changed))
            continue
        indent = " " if len(found) > 1 else ""
        if indent:
            where = f"{kind.resource.kind}.{kind.resource.group}/{kind.resource.version}"
            kube.ctx.err(f"Listing {field} for {where}/{obj['metadata']['name']}:\n")
        for key, text in (result["metadata"].get(field) or {}).items():
            kube.ctx.out(f"{indent}{key}={text}\n")
    return 0


def _check(kube: Session, before: Mapping[str, str], wanted: Mapping[str, str | None]) -> None:
    """Report missing labels, and raise UsageError for a change that needs ``--overwrite``."""
    for key, new in wanted.items():
        if new is None and key not in before and kube.verb == "label":
            kube.ctx.out(f'label "{key}" not found.\n')
        elif new is not None and before.get(key, new) != new and not kube.args.on("overwrite"):
            conflict = f"'{key}' already has a value ({before[key]})"
            if kube.verb == "label":
                raise UsageError(f"{conflict}, and --overwrite is false")
            raise UsageError(
                f"--overwrite is false but found the following declared annotation(s): {conflict}"
            )


def _outcome(kube: Session, wanted: Mapping[str, str | None], *, is_changed: bool) -> str:
    if kube.verb == "annotate":
        return "annotated"
    if not is_changed:
        return "not labeled"
    only_removes = all(value is None for value in wanted.values())
    return "unlabeled" if only_removes and kube.release.is_current else "labeled"


VERB: Final = Verb(
    label,
    {**FILES, **SELECTING, **WRITING, "overwrite": SWITCH, "list": SWITCH, "local": SWITCH},
    "kubectl label|annotate TYPE NAME KEY=VALUE … [--overwrite]",
)
