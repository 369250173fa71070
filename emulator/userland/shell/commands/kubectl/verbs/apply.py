"""kubectl apply."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core import applying
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.printing import output_format, print_objects
from podwire.emulator.userland.shell.commands.kubectl.verbs.delete import until_gone
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SWITCH,
    WRITING,
    Verb,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import (
    create_object,
    report,
    send_applied,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

WARNING: Final = (
    "Warning: resource {plural}/{name} is missing the "
    "kubectl.kubernetes.io/last-applied-configuration annotation which is required by kubectl "
    "apply. kubectl apply should only be used on resources created declaratively by either kubectl "
    "create --save-config or kubectl apply. The missing annotation will be patched "
    "automatically.\n"
)
CONFLICT_ADVICE: Final = (
    "Other field managers own these fields. To take them over, add --force-conflicts. To leave "
    "them to their managers, remove them from the manifest, or set them to their current values.\n"
)
OLD_WARNING: Final = (
    "Warning: kubectl apply should be used on resource created by either kubectl create "
    "--save-config or kubectl apply\n"
)


async def apply(kube: Session) -> int:
    """Create the objects of files, or update them to match the files."""
    if not kube.args.options.get("filename"):
        raise UsageError("must specify one of -f and -k")
    _check_flags(kube)
    is_server_side = kube.args.on("server-side")
    # Several objects are printed as one List.
    collects = output_format(kube) not in ("", "name")
    status, applied = 0, []
    for kind, obj, file in await read_objects(kube):
        if not (obj.get("metadata") or {}).get("name"):
            raise UsageError(f"error when retrieving {file}: resource name may not be empty")
        doing = f'error when creating "{file}"'
        try:
            if is_server_side:
                doing = ""
                result, what = await _apply_on_server(kube, kind, obj), "serverside-applied"
            elif (live := await kube.get_or_none(kind.path_of(obj))) is None:
                result, what = await create_object(kube, kind, applying.with_record(obj)), "created"
            else:
                doing = f'error when applying patch to "{file}"'
                result = await _change(kube, kind, obj, live)
                what = "unchanged" if applying.is_same(live, result) else "configured"
        except ApiError as error:
            if is_server_side and error.reason == "Conflict":
                kube.ctx.err(f"error: {error.message}\n{CONFLICT_ADVICE}")
            else:
                kube.ctx.err(describe_api_error(error, doing))
            status = 1
            continue
        if collects:
            applied.append((kind, result))
        else:
            report(kube, kind, result, what)
    if applied:
        print_objects(kube, applied, is_list=len(applied) > 1)
    return status


def _check_flags(kube: Session) -> None:
    """Raise UsageError for flags that exclude each other."""
    args = kube.args
    is_server_side = args.on("server-side")
    if args.on("force-conflicts") and not is_server_side:
        raise UsageError("--force-conflicts only works with --server-side")
    if is_server_side and kube.is_client_only:
        raise UsageError(
            "--dry-run=client doesn't work with --server-side (did you mean --dry-run=server "
            "instead?)"
        )
    if args.on("force") and is_server_side:
        raise UsageError("--force cannot be used with --server-side")
    if args.on("force") and args.text("dry-run") == "server":
        raise UsageError("--dry-run=server cannot be used with --force")


async def _apply_on_server(kube: Session, kind: Kind, obj: Object) -> Object:
    force = "true" if kube.args.on("force-conflicts") else "false"
    params = {"fieldManager": "kubectl", "force": force, **kube.write_params()}
    path, content = kind.path_of(obj), PATCH_TYPES["apply"]
    result = await kube.request("PATCH", path, params=params, body=obj, content=content)
    migration = None if kube.dry_run else applying.migration(result, params["fieldManager"])
    if migration is None:
        return result
    # The second apply removes what only an earlier client-side apply had set.
    await kube.request("PATCH", path, body=migration, content=PATCH_TYPES["merge"])
    obj = _without_version(obj)
    return await kube.request("PATCH", path, params=params, body=obj, content=content)


async def _change(kube: Session, kind: Kind, obj: Object, live: Object) -> Object:
    """Patch an existing object to match its manifest; return the result."""
    resource, name = kind.resource, obj["metadata"]["name"]
    before = applying.last_applied(live)
    if before is None:
        text = WARNING if kube.release.is_current else OLD_WARNING
        kube.ctx.err(text.format(plural=resource.plural, name=name))
    wanted = applying.with_record(obj)
    if kube.is_client_only:
        # kubectl sends no patch in this mode, so the version in an old backup is no conflict.
        wanted["metadata"].pop("resourceVersion", None)
    path = resource.path(live["metadata"].get("namespace", ""), name)
    try:
        return await send_applied(kube, path, before or {}, wanted, kube.write_params())
    except ApiError as error:
        if not kube.args.on("force") or error.reason not in ("Conflict", "Invalid"):
            raise
    return wanted if kube.is_client_only else await _recreate(kube, kind, wanted, live)


async def _recreate(kube: Session, kind: Kind, wanted: Object, live: Object) -> Object:
    """Delete an object and create its new version; restore the old one if that is rejected."""
    path = kind.path_of(live)
    options: Object = {"propagationPolicy": "Background"}
    if (grace_s := kube.args.number("grace-period", -1)) >= 0:
        options["gracePeriodSeconds"] = grace_s
    limit_s = kube.args.duration_s("timeout", 0)
    await kube.request("DELETE", path, body=options)
    try:
        async with asyncio.timeout(limit_s or None):
            await until_gone(kube, path, live["metadata"]["uid"])
    except TimeoutError:
        raise UsageError(f"timed out waiting for the deletion of {path}") from None
    try:
        return await create_object(kube, kind, _without_version(wanted))
    except ApiError:
        await create_object(kube, kind, _without_version(live))
        raise


def _without_version(obj: Object) -> Object:
    metadata = {key: value for key, value in obj["metadata"].items() if key != "resourceVersion"}
    return {**obj, "metadata": metadata}


VERB: Final = Verb(
    apply,
    {
        **FILES,
        **WRITING,
        "server-side": SWITCH,
        "force-conflicts": SWITCH,
        "force": SWITCH,
        "grace-period": Option(),
        "timeout": Option(),
        "validate": Option(alone="true"),
        "record": SWITCH,
    },
    "kubectl apply -f FILE [options]",
)
