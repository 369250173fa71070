"""kubectl apply."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core import applying, output
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.verbs.create import send
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, OUTPUT, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

UNSUPPORTED_MEDIA_TYPE: Final = 415
WARNING: Final = (
    "Warning: resource {plural}/{name} is missing the "
    "kubectl.kubernetes.io/last-applied-configuration annotation which is required by kubectl "
    "apply. kubectl apply should only be used on resources created declaratively by either kubectl "
    "create --save-config or kubectl apply. The missing annotation will be patched "
    "automatically.\n"
)
OLD_WARNING: Final = (
    "Warning: kubectl apply should be used on resource created by either kubectl create "
    "--save-config or kubectl apply\n"
)


async def apply(kube: Session) -> int:
    """Create the objects of files, or update them to match the files."""
    if not kube.args.options.get("filename"):
        raise UsageError("must specify one of -f and -k")
    status = 0
    for kind, obj, file in await read_objects(kube):
        if not (obj.get("metadata") or {}).get("name"):
            raise UsageError(f"error when retrieving {file}: resource name may not be empty")
        doing = f'error when creating "{file}"'
        try:
            live = await kube.get_or_none(kind.path_of(obj))
            if live is None:
                await send(kube, kind, applying.with_record(obj), "created")
                continue
            doing = f'error when applying patch to "{file}"'
            await _change(kube, kind, obj, live)
        except ApiError as error:
            kube.ctx.err(describe_api_error(error, doing))
            status = 1
    return status


async def _change(kube: Session, kind: Kind, obj: Object, live: Object) -> None:
    resource, name = kind.resource, obj["metadata"]["name"]
    before = applying.last_applied(live)
    if before is None:
        text = WARNING if kube.release.is_current else OLD_WARNING
        kube.ctx.err(text.format(plural=resource.plural, name=name))
    wanted = applying.with_record(obj)
    path = resource.path(live["metadata"].get("namespace", ""), name)
    dry = kube.dry_run
    for kind_of_patch in ("strategic", "merge"):
        merges = kind_of_patch == "strategic"
        try:
            changed = await kube.request(
                "PATCH",
                path,
                params=kube.write_params(),
                body=applying.patch(before or {}, wanted, merges_lists=merges),
                content=PATCH_TYPES[kind_of_patch],
            )
            break
        except ApiError as error:
            # Custom resources know no strategic patches.
            if error.status != UNSUPPORTED_MEDIA_TYPE or not merges:
                raise
    if wanted_output := kube.args.text("output"):
        text = output.render(wanted_output, [(kind, changed)], kube.release, is_list=False)
        kube.ctx.out(text)
        return
    what = "unchanged" if applying.is_same(live, changed) else "configured"
    kube.ctx.out(kube.release.done(kind.shown, name, what + (" (dry run)" if dry else "")))


VERB: Final = Verb(
    apply,
    {
        **FILES,
        "output": OUTPUT,
        "dry-run": Option(alone="client"),
        "validate": Option(alone="true"),
        "record": SWITCH,
    },
    "kubectl apply -f FILE [options]",
)
