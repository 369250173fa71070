"""kubectl replace."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.userland.shell.commands.kubectl.core import applying
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.verbs.delete import until_gone
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    CREATING,
    FILES,
    SWITCH,
    Verb,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import report, send

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def replace(kube: Session) -> int:
    """Put the objects of files in the place of those that there are."""
    if not kube.args.options.get("filename"):
        raise UsageError("must specify one of -f and -k")
    if kube.dry_run and kube.args.on("force"):
        raise UsageError("--dry-run can not be used when --force is set")
    params, grace = kube.write_params(), max(0, kube.args.number("grace-period", 0))
    for kind, obj, _ in await read_objects(kube):
        name = obj["metadata"]["name"]
        path = kind.path_of(obj)
        if not kube.args.on("force"):
            live = await kube.request("GET", path)
            if kube.args.on("save-config"):
                obj = applying.with_record(obj)
            metadata = {"resourceVersion": live["metadata"]["resourceVersion"], **obj["metadata"]}
            new = await kube.request("PUT", path, params=params, body={**obj, "metadata": metadata})
            report(kube, kind, new, "replaced")
            continue
        try:
            options = {"gracePeriodSeconds": grace, "propagationPolicy": "Background"}
            gone = await kube.request("DELETE", path, body=options)
        except ApiError as error:
            if not error.is_not_found:
                raise
        else:
            where = obj["metadata"].get("namespace", "")
            kube.ctx.out(kube.release.deleted(kind.shown, name, where))
            await until_gone(kube, path, (gone.get("metadata") or {}).get("uid") or "")
        metadata = {key: value for key, value in obj["metadata"].items()
                    if key not in ("resourceVersion", "uid")}  # fmt: skip
        await send(kube, kind, {**obj, "metadata": metadata}, "replaced")
    return 0


VERB: Final = Verb(
    replace,
    {
        **FILES,
        **CREATING,
        "force": SWITCH,
        "validate": Option(alone="true"),
        "grace-period": Option(),
    },
    "kubectl replace -f FILE [--force]",
)
