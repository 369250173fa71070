"""kubectl delete."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.core.output import name_line
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.objects import list_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    OUTPUT,
    SELECTING,
    SWITCH,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# How often a deleted object is asked for until it is gone.
POLL_S: Final = 0.1
FORCE_WARNING: Final = (
    "Warning: Immediate deletion does not wait for confirmation that the running resource has "
    "been terminated. The resource may continue to run on the cluster indefinitely.\n"
)


async def delete(kube: Session) -> int:
    """Delete objects, and wait until they are gone."""
    args, status = kube.args, 0
    limit_s = args.duration_s("timeout", 0)
    options, is_client_only = _options(kube), kube.is_client_only
    if args.on("force") and _grace(kube) == 0 and kube.release.is_current:
        kube.ctx.err(FORCE_WARNING)
    # A selected object may be gone by its turn, for example with its deleted owner.
    is_selection = args.on("all") or bool(args.all("selector") or args.all("field-selector"))
    ignores_missing = args.on("ignore-not-found", default=is_selection)
    deleted: list[tuple[str, str]] = []
    for kind, namespace, name in await _chosen(kube):
        path = kind.resource.path(namespace, name)
        try:
            if is_client_only:
                obj = await kube.request("GET", path)
            else:
                obj = await kube.request("DELETE", path, body=options)
        except ApiError as error:
            if not (error.is_not_found and ignores_missing):
                kube.ctx.err(describe_api_error(error))
                status = 1
            continue
        _report(kube, kind, namespace, name)
        uid = (obj.get("metadata") or {}).get("uid") or (obj.get("details") or {}).get("uid")
        deleted.append((path, uid or ""))
    if args.on("wait", default=kube.release.waits_for_deletion) and not kube.dry_run:
        await kube.ctx.stdout.drain()
        try:
            async with asyncio.timeout(limit_s or None):
                for path, uid in deleted:
                    await until_gone(kube, path, uid)
        except TimeoutError:
            waiting = "/".join(path.split("/")[-2:])
            raise UsageError(f"timed out waiting for the condition on {waiting}") from None
    if not deleted and not status and not args.on("ignore-not-found"):
        kube.ctx.out("No resources found\n")
    return status


def _report(kube: Session, kind: Kind, namespace: str, name: str) -> None:
    if kube.args.text("output") == "name":
        kube.ctx.out(name_line(kind, name, kube.release))
        return
    force = kube.args.on("force") and _grace(kube) == 0
    what = "force deleted" if force else "deleted"
    where = namespace if kind.resource.namespaced else ""
    line = kube.release.deleted(kind.shown, name, where, what).rstrip("\n")
    kube.ctx.out(f"{line}{kube.dry_run_note}\n")


async def _chosen(kube: Session) -> list[tuple[Kind, str, str]]:
    """Kind, namespace and name of all objects to delete."""
    args = kube.args
    if args.options.get("filename"):
        return [
            (kind, obj["metadata"].get("namespace", ""), obj["metadata"].get("name", ""))
            for kind, obj, _ in await read_objects(kube)
        ]
    if not args.words:
        raise UsageError("You must provide one or more resources by argument or filename.")
    selections = await kube.select(args.words)
    found = []
    for kind, names in selections:
        found += [(kind, kube.namespace, name) for name in names]
        if not names:
            listed = [obj["metadata"] for obj in await list_selected(kube, kind)]
            found += [(kind, each.get("namespace", ""), each["name"]) for each in listed]
    return found


def _grace(kube: Session) -> int:
    """The grace period in seconds, -1 for the object's own."""
    if kube.args.on("now"):
        return 1
    return kube.args.number("grace-period", 0 if kube.args.on("force") else -1)


def _options(kube: Session) -> Object:
    options: Object = {"apiVersion": "v1", "kind": "DeleteOptions"}
    cascade = kube.args.text("cascade", "background")
    policies = {"false": "Orphan", "orphan": "Orphan", "foreground": "Foreground"}
    options["propagationPolicy"] = policies.get(cascade, "Background")
    if (grace := _grace(kube)) >= 0:
        options["gracePeriodSeconds"] = grace
    if kube.dry_run:
        options["dryRun"] = ["All"]
    return options


async def until_gone(kube: Session, path: str, uid: str) -> None:
    """Wait until an object is gone, or another has taken its name."""
    while (found := await kube.get_or_none(path)) is not None:
        if uid and found["metadata"]["uid"] != uid:
            return
        await asyncio.sleep(POLL_S)


VERB: Final = Verb(
    delete,
    {
        **FILES,
        "output": OUTPUT,
        **SELECTING,
        "dry-run": Option(alone="client"),
        "force": SWITCH,
        "now": SWITCH,
        "grace-period": Option(),
        "cascade": Option(alone="background"),
        "wait": SWITCH,
        "ignore-not-found": SWITCH,
        "timeout": Option(),
    },
    "kubectl delete (-f FILE | TYPE NAME … | TYPE -l LABEL | TYPE --all) [options]",
)
