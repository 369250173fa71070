"""kubectl patch."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core import applying
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    WRITING,
    Verb,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import report, send_patch

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def patch(kube: Session) -> int:
    """Change some fields of objects; the patch is JSON or YAML."""
    args, ctx = kube.args, kube.ctx
    text = args.text("patch")
    if name := args.text("patch-file"):
        try:
            text = ctx.files.read(ctx.path(name)).decode("utf-8", "replace")
        except OSError:
            raise UsageError(f"unable to read patch file: open {name}: no such file") from None
    if not text:
        raise UsageError(
            "must specify --patch or --patch-file containing the contents of the patch"
        )
    subresource = args.text("subresource")
    if subresource not in ("", "status"):
        raise UsageError("only --subresource=status is emulated")
    type_ = args.text("type", "strategic")
    if type_ not in ("json", "merge", "strategic"):
        raise UsageError(f'--type must be one of [json merge strategic], not "{type_}"')
    try:
        (change,) = load_yaml(text)
    except (UsageError, ValueError) as error:
        raise UsageError(f"unable to parse {text!r}: {error}") from None
    for kind, obj in await read_selected(kube):
        changed = await send_patch(kube, kind, obj, change, type_, subresource)
        is_same = applying.is_same(obj, changed)
        if subresource:
            is_same = is_same and obj.get("status") == changed.get("status")
        what = "patched (no change)" if is_same else "patched"
        report(kube, kind, changed, what, notes_dry_run=False)
    return 0


VERB: Final = Verb(
    patch,
    {
        **FILES,
        "patch": Option("p"),
        "patch-file": Option(),
        "type": Option(),
        "subresource": Option(),
        **WRITING,
    },
    "kubectl patch (-f FILE | TYPE NAME) -p PATCH [--type=strategic|merge|json]",
)
