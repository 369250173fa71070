"""kubectl diff: what ``apply`` would change, according to a dry run on the server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core import applying, differences
from podwire.emulator.userland.shell.commands.kubectl.core.documents import (
    to_yaml,
    without_managed_fields,
)
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, SWITCH, Verb
from podwire.emulator.userland.shell.commands.kubectl.writes import send_applied

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# Dry runs for an object that controllers keep changing, as many as kubectl's.
MAX_TRIES: Final = 4


async def diff(kube: Session) -> int:
    """Print the differences; return 1 if there are any."""
    args, ctx = kube.args, kube.ctx
    if not args.options.get("filename"):
        raise UsageError("must specify one of -f and -k")
    if args.on("force-conflicts") and not args.on("server-side"):
        raise UsageError("--force-conflicts only works with --server-side")
    if ctx.env.get("KUBECTL_EXTERNAL_DIFF"):
        ctx.err("Warning: KUBECTL_EXTERNAL_DIFF is not emulated by Podwire's built-in kubectl\n")
    texts = {}
    for kind, obj, file in await read_objects(kube):
        if not dig(obj, "metadata", "name"):
            raise UsageError(f"error when retrieving {file}: resource name may not be empty")
        live, merged = await _live_and_merged(kube, kind, obj)
        if kind.shown == "secret" and not args.on("show-secrets"):
            differences.mask_secret(live, merged)
        texts[differences.file_name(kind.resource, obj)] = _yaml(kube, live), _yaml(kube, merged)
    # kubectl compares two temporary directories.
    old, new = (f"/tmp/{state}-{ctx.rng.getrandbits(32)}" for state in ("LIVE", "MERGED"))
    output = "".join(
        differences.unified(before, after, (f"{old}/{name}", f"{new}/{name}"), ctx.clock.time())
        for name, (before, after) in sorted(texts.items())
    )
    ctx.out(output)
    return 1 if output else 0


def _yaml(kube: Session, obj: Object | None) -> str:
    if obj is None:
        return ""
    shown = obj if kube.args.on("show-managed-fields") else without_managed_fields(obj)
    return to_yaml(shown, kube.release)


async def _live_and_merged(kube: Session, kind: Kind, obj: Object) -> tuple[Object | None, Object]:
    for _ in range(MAX_TRIES):
        live = await kube.get_or_none(kind.path_of(obj))
        merged = await _merged(kube, kind, obj, live)
        # Otherwise the difference includes another client's change.
        if live is None or _version(live) == _version(merged):
            break
    return live, merged


def _version(obj: Object) -> object:
    return obj["metadata"].get("resourceVersion")


async def _merged(kube: Session, kind: Kind, obj: Object, live: Object | None) -> Object:
    """Return the object as the server would store it."""
    args, path = kube.args, kind.path_of(obj)
    manager = "kubectl" if args.on("server-side") else "kubectl-client-side-apply"
    params = {"dryRun": "All", "fieldManager": args.text("field-manager") or manager}
    if args.on("server-side"):
        params["force"] = "true" if args.on("force-conflicts") else "false"
        return await kube.request(
            "PATCH", path, params=params, body=obj, content=PATCH_TYPES["apply"]
        )
    if live is None:
        collection = kind.resource.path(obj["metadata"].get("namespace", ""))
        return await kube.request("POST", collection, params=params, body=obj)
    # The annotation that records the manifest would only repeat each difference.
    before, wanted = applying.last_applied(live) or {}, applying.with_record(obj)
    del wanted["metadata"]["annotations"][applying.LAST_APPLIED]
    return await send_applied(kube, path, before, wanted, params)


VERB: Final = Verb(
    diff,
    {
        **FILES,
        "server-side": SWITCH,
        "force-conflicts": SWITCH,
        "field-manager": Option(),
        "show-managed-fields": SWITCH,
        "show-secrets": SWITCH,
    },
    "kubectl diff -f FILE [options]",
    error_code=2,
)
