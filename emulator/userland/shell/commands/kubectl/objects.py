"""Reads the objects that a command line names, by type and name, by labels, or by files."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


class Target(NamedTuple):
    """Objects of one kind in one namespace; without ``names`` all of them."""

    kind: Kind
    namespace: str
    names: tuple[str, ...]


async def targets_of(kube: Session, if_missing: str) -> list[Target]:
    """Return what the files or operands name; ``if_missing`` is the error for neither."""
    if kube.args.options.get("filename"):
        return [
            Target(kind, obj["metadata"].get("namespace", ""), (obj["metadata"]["name"],))
            for kind, obj, _ in await read_objects(kube)
        ]
    if not kube.args.words:
        raise UsageError(if_missing)
    selections = await kube.select(kube.args.words)
    return [Target(kind, kube.namespace, names) for kind, names in selections]


async def read_selected(
    kube: Session, words: Sequence[str] | None = None
) -> list[tuple[Kind, Object]]:
    """The objects as they are in the cluster, each with ``apiVersion`` and ``kind``.

    ``words`` are the operands that name them (default: all).  Raises UsageError if there are none,
    and ApiError for the first that does not exist.
    """
    names = list(kube.args.words if words is None else words)
    found: list[tuple[Kind, Object]] = []
    if kube.args.options.get("filename"):
        for kind, obj, _ in await read_objects(kube):
            if kube.args.on("local"):
                found.append((kind, obj))
                continue
            namespace = obj["metadata"].get("namespace") or kube.namespace
            path = kind.resource.path(namespace, obj["metadata"]["name"])
            found.append((kind, await kube.request("GET", path)))
        return found
    if kube.args.on("local"):
        raise UsageError("you must specify resources by --filename when --local is set.")
    if not names:
        raise UsageError("You must provide one or more resources by argument or filename.")
    for kind, chosen in await kube.select(names):
        resource = kind.resource
        for name in chosen:
            obj = await kube.request("GET", resource.path(kube.namespace, name))
            found.append((kind, obj))
        if not chosen:
            found += [(kind, obj) for obj in await list_selected(kube, kind)]
    return found


async def list_selected(kube: Session, kind: Kind) -> list[Object]:
    """List the objects of a kind that ``--all`` or the selectors choose; raise UsageError."""
    args, resource = kube.args, kind.resource
    labels, fields = ",".join(args.all("selector")), ",".join(args.all("field-selector"))
    if not (labels or fields or args.on("all")):
        raise UsageError("resource(s) were provided, but no name was specified")
    listed = await kube.list_objects(resource, kube.namespace, labels=labels, fields=fields)
    return [{"apiVersion": resource.api_version, "kind": resource.kind, **item} for item in listed]


async def patch_object(
    kube: Session, kind: Kind, obj: Object, change: Any, subresource: str = ""
) -> Object:
    """Change some fields of an object, by a JSON merge patch."""
    path = kind.path_of(obj, subresource)
    content = "application/merge-patch+json"
    return await kube.request(
        "PATCH", path, params=kube.write_params(), body=change, content=content
    )
