"""Creates and patches objects with regard to ``--dry-run``, and reports the result."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core import applying, patches
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import of_object
from podwire.emulator.userland.shell.commands.kubectl.printing import print_objects

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

from podwire.emulator.userland.shell.commands.kubectl.printing import output_format


async def send(kube: Session, kind: Kind, obj: Object, what: str) -> None:
    """Create an object and report it."""
    report(kube, kind, await create_object(kube, kind, obj), what)


async def send_generated(kube: Session, obj: Object, what: str) -> None:
    """Create and report an object that a generator built."""
    kind = of_object(await kube.kinds(), obj, kube.verb)
    if kind.resource.namespaced and kube.args.text("namespace"):
        obj["metadata"].setdefault("namespace", kube.namespace)
    await send(kube, kind, obj, what)


async def create_object(kube: Session, kind: Kind, obj: Object) -> Object:
    """Create an object; return it as the server stored it, or would store it."""
    params = kube.write_params()
    if kube.args.on("save-config"):
        obj = applying.with_record(obj)
    if kube.is_client_only:
        return obj
    path = kind.resource.path(obj["metadata"].get("namespace") or kube.namespace)
    return await kube.request("POST", path, params=params, body=obj)


async def send_patch(
    kube: Session, kind: Kind, obj: Object, patch: Any, type_: str, subresource: str = ""
) -> Object:
    """Patch an object; return the result.  ``type_`` is a key of ``PATCH_TYPES``."""
    params = kube.write_params()
    # A dry run of a strategic patch is left to the server, which has the definitions of the types.
    if kube.is_client_only and type_ != "strategic":
        return patches.patched(obj, patch, type_)
    path = kind.path_of(obj, subresource)
    return await kube.request("PATCH", path, params=params, body=patch, content=PATCH_TYPES[type_])


async def send_applied(
    kube: Session, path: str, before: Object, wanted: Object, params: dict[str, str]
) -> Object:
    """Patch an object from its last applied manifest to a new one; return the result."""

    async def send_as(type_: str) -> Object:
        patch = applying.patch(before, wanted, merges_lists=type_ == "strategic")
        content = PATCH_TYPES[type_]
        return await kube.request("PATCH", path, params=params, body=patch, content=content)

    try:
        return await send_as("strategic")
    except ApiError as error:
        if error.status != HTTPStatus.UNSUPPORTED_MEDIA_TYPE:
            raise
    # Custom resources do not support strategic patches.
    return await send_as("merge")


def report(
    kube: Session, kind: Kind, obj: Object, what: str, *, notes_dry_run: bool = True
) -> None:
    """Print what was done with an object, or with ``--output`` the object."""
    if output_format(kube):
        print_objects(kube, [(kind, obj)], is_list=False)
    else:
        name = obj["metadata"].get("name") or "<unknown>"
        note = kube.dry_run_note if notes_dry_run else ""
        kube.ctx.out(kube.release.done(kind.shown, name, what + note))
