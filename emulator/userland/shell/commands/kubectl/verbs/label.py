"""kubectl label and annotate."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.objects import patch_object, read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def label(kube: Session) -> int:
    """Set or remove (``key-``) labels or annotations."""
    field, done = ("labels", "labeled") if kube.verb == "label" else ("annotations", "annotated")
    words = kube.args.words
    changes = [word for word in words if "=" in word or (word.endswith("-") and word != "-")]
    if not changes:
        raise UsageError(f"at least one {field.removesuffix('s')} update is required")
    names = [word for word in words if word not in changes]
    wanted: dict[str, str | None] = {}
    for change in changes:
        key, equals, value = change.partition("=")
        wanted[key if equals else change.removesuffix("-")] = value if equals else None
    one = field.removesuffix("s")
    for kind, obj in await read_selected(kube, names):
        name, had = obj["metadata"]["name"], obj["metadata"].get(field) or {}
        for key, new in wanted.items():
            if new is None and key not in had:
                kube.ctx.out(f'{one} "{key}" not found.\n')
            elif new is not None and had.get(key, new) != new and not kube.args.on("overwrite"):
                raise UsageError(
                    f"'{key}' already has a value ({had[key]}), and --overwrite is false"
                )
        if all(had.get(key) == new for key, new in wanted.items()):
            what = f"not {done}"
        else:
            await patch_object(kube, kind, obj, {"metadata": {field: wanted}})
            removes = all(new is None for new in wanted.values()) and kube.release.is_current
            what = f"un{done}" if removes and field == "labels" else done
        kube.ctx.out(kube.release.done(kind.shown, name, what))
    return 0


VERB: Final = Verb(
    label,
    {**FILES, "overwrite": SWITCH, "all": SWITCH, "selector": SELECTOR},
    "kubectl label|annotate TYPE NAME KEY=VALUE … [--overwrite]",
)
