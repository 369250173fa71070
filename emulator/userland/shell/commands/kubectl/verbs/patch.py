"""kubectl patch."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.patch import mergepatch
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core import applying, output
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, OUTPUT, Verb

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
    type_ = args.text("type", "strategic")
    if type_ not in PATCH_TYPES:
        raise UsageError(f'--type must be one of [json merge strategic], not "{type_}"')
    try:
        (change,) = load_yaml(text)
    except (UsageError, ValueError) as error:
        raise UsageError(f"unable to parse {text!r}: {error}") from None
    if kube.dry_run and (args.text("dry-run"), type_, type(change)) != ("client", "merge", dict):
        raise UsageError("--dry-run is emulated only as 'client', for an object of --type=merge")
    for kind, obj in await read_selected(kube):
        metadata = obj["metadata"]
        path = kind.path_of(obj)
        if kube.dry_run:
            changed = mergepatch.apply(obj, change)
        else:
            changed = await kube.request("PATCH", path, body=change, content=PATCH_TYPES[type_])
        if wanted := args.text("output"):
            ctx.out(output.render(wanted, [(kind, changed)], kube.release, is_list=False))
            continue
        what = "patched (no change)" if applying.is_same(obj, changed) else "patched"
        ctx.out(kube.release.done(kind.shown, metadata["name"], what))
    return 0


VERB: Final = Verb(
    patch,
    {
        **FILES,
        "patch": Option("p"),
        "patch-file": Option(),
        "type": Option(),
        "dry-run": Option(alone="client"),
        "output": OUTPUT,
    },
    "kubectl patch (-f FILE | TYPE NAME) -p PATCH [--type=strategic|merge|json]",
)
