"""kubectl create."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.userland.shell.commands.kubectl.core import applying, output
from podwire.emulator.userland.shell.commands.kubectl.core import generators as made
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import of_object
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, OUTPUT, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def create(kube: Session) -> int:
    """Create the objects of files, or one that the arguments describe."""
    if kube.args.options.get("filename"):
        status = 0
        for kind, obj, file in await read_objects(kube):
            try:
                await send(kube, kind, obj, "created")
            except ApiError as error:
                kube.ctx.err(describe_api_error(error, f'error when creating "{file}"'))
                status = 1
        return status
    if not kube.args.words:
        raise UsageError("must specify one of -f and -k")
    obj = made.create(kube.args, kube.ctx.files.read, kube.ctx.path)
    await send(kube, of_object(await kube.kinds(), obj, kube.args.words[0]), obj, "created")
    return 0


async def send(kube: Session, kind: Kind, obj: Object, what: str) -> None:
    """Create an object and report it, or only show it with ``--dry-run``."""
    namespace = obj["metadata"].get("namespace") or kube.namespace
    resource, args = kind.resource, kube.args
    dry, params = kube.dry_run, kube.write_params()
    if args.on("save-config"):
        obj = applying.with_record(obj)
    if not dry or args.text("dry-run") == "server":
        obj = await kube.request("POST", resource.path(namespace), params=params, body=obj)
    report(kube, kind, obj, what)


def report(kube: Session, kind: Kind, obj: Object, what: str) -> None:
    """Print what was done with an object, or with ``--output`` the object."""
    args, dry = kube.args, kube.dry_run
    wanted = args.text("output")
    if wanted:
        kube.ctx.out(output.render(wanted, [(kind, obj)], kube.release, is_list=False))
        return
    marks = {"server": " (server dry run)"}
    more = marks.get(args.text("dry-run"), " (dry run)") if dry else ""
    name = obj["metadata"]["name"]
    kube.ctx.out(kube.release.done(kind.shown, name, what + more))


VERB: Final = Verb(
    create,
    {
        **FILES,
        **made.OPTIONS,
        "output": OUTPUT,
        "dry-run": Option(alone="client"),
        "validate": Option(alone="true"),
        "record": SWITCH,
        "save-config": SWITCH,
    },
    "kubectl create -f FILE | KIND NAME [options]",
)
