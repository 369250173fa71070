"""kubectl edit: changes objects in the user's editor."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core.applying import patch
from podwire.emulator.userland.shell.commands.kubectl.core.documents import (
    to_yaml,
    without_managed_fields,
)
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.manifests import new_collector
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

HEAD: Final = """\
# Please edit the object below. Lines beginning with a '#' will be ignored,
# and an empty file will abort the edit. If an error occurs while saving this file will be
# reopened with the relevant failures.
#
"""
UNSUPPORTED_MEDIA_TYPE: Final = 415


async def edit(kube: Session) -> int:
    """Open each object as YAML, and send what the user changed."""
    if kube.ctx.edit is None:
        raise UsageError("an editor requires a terminal; use 'podwire shell'")
    for kind, obj in await read_selected(kube):
        if not await _edit(kube, kind, without_managed_fields(obj)):
            return 1
    return 0


async def _edit(kube: Session, kind: Kind, obj: Object) -> bool:
    """Let the user edit an object until the server takes it, or it stays as it was."""
    assert kube.ctx.edit is not None
    name = obj["metadata"]["name"]
    text, complaint = to_yaml(obj, kube.release), ""
    while True:
        whole = HEAD + complaint + text
        data = await kube.ctx.edit("vi", f"{name}.yaml", whole.encode())
        edited = whole if data is None else data.decode("utf-8", "replace")
        plain = "".join(
            line for line in edited.splitlines(keepends=True) if not line.startswith("#")
        )
        if not plain.strip() or plain == text:
            if complaint:
                raise UsageError("Edit cancelled, no valid changes were saved.")
            kube.ctx.err("Edit cancelled, no changes made.\n")
            return True
        text = plain
        try:
            documents = new_collector(kube).read(plain, f"{name}.yaml")
            if len(documents) != 1:
                raise UsageError("the edited file is not an object")
            await _send(kube, kind, obj, documents[0])
        except UsageError as error:
            complaint = _commented(str(error))
        except ApiError as error:
            complaint = _commented(describe_api_error(error))
        else:
            kube.ctx.out(kube.release.done(kind.shown, name, "edited"))
            return True


def _commented(text: str) -> str:
    return "".join(f"# {line}\n" for line in text.strip().splitlines()) + "#\n"


async def _send(kube: Session, kind: Kind, before: Object, after: Object) -> None:
    path = kind.path_of(before)
    for kind_of_patch in ("strategic", "merge"):
        merges = kind_of_patch == "strategic"
        body = patch(before, after, merges_lists=merges)
        try:
            params, content = kube.write_params(), PATCH_TYPES[kind_of_patch]
            await kube.request("PATCH", path, params=params, body=body, content=content)
            return
        except ApiError as error:
            # Custom resources know no strategic patches.
            if error.status != UNSUPPORTED_MEDIA_TYPE or not merges:
                raise


VERB: Final = Verb(edit, FILES, "kubectl edit (-f FILE | TYPE NAME | TYPE/NAME)")
