"""kubectl scale."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.patches import patched
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    WRITING,
    Verb,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import report, send_patch

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def scale(kube: Session) -> int:
    """Set the number of replicas."""
    args = kube.args
    if "replicas" not in args.options:
        raise UsageError('required flag(s) "replicas" not set')
    replicas = args.number("replicas", 0)
    if replicas < 0:
        raise UsageError("The --replicas=COUNT flag is required, and COUNT must be greater than "
                         "or equal to 0")  # fmt: skip
    current = args.number("current-replicas", -1)
    for kind, obj in await read_selected(kube):
        found = (obj.get("spec") or {}).get("replicas")
        if current not in (-1, found):
            raise UsageError(f"Expected replicas to be {current}, was {found}")
        patch = {"spec": {"replicas": replicas}}
        await send_patch(kube, kind, obj, patch, "merge", "scale")
        report(kube, kind, patched(obj, patch, "merge"), "scaled")
    return 0


VERB: Final = Verb(
    scale,
    {
        **FILES,
        **WRITING,
        "replicas": Option(),
        "current-replicas": Option(),
        "selector": SELECTOR,
        "all": SWITCH,
    },
    "kubectl scale --replicas=COUNT (-f FILE | TYPE NAME | TYPE/NAME)",
)
