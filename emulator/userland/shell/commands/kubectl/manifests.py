"""Reads the objects that ``-f`` names: files and directories of the machine, or standard input."""

from __future__ import annotations

import posixpath
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.manifests.collector import Collector
from podwire.emulator.kube.manifests.decoding import SUFFIXES
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import UnknownKindError, of_object
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
    Url,
)
from podwire.emulator.userland.shell.input import MAX_INPUT_BYTES
from podwire.emulator.userland.shell.names import ResolveError, resolve

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session
    from podwire.emulator.userland.shell.context import ShellContext

# This must work in a browser too, where there is no host to run kubectl on.
_WITHOUT_DOWNLOAD: Final = (
    "Open the URL in a browser and copy the manifest. Then paste it into a file ('vi app.yaml') "
    "and pass that to -f, or paste it between these lines:\n"
    "  kubectl apply -f - <<'EOF'\n"
    "  EOF"
)


async def read_objects(kube: Session) -> list[tuple[Kind, Object, str]]:
    """Each object with its kind and the name of its file; raises UsageError.

    As in kubectl, an object of an unknown kind does not stop the others: its error is added to
    ``kube.skipped``, and fails the command at its end.
    """
    if kube.args.text("selector") and kube.verb != "expose":
        raise UsageError("--selector with --filename is not emulated; use only one of them")
    kinds = await kube.kinds()
    collector = new_collector(kube)
    found = []
    kube.skipped.clear()
    for name in kube.args.all("filename"):
        async for file, data in _contents(kube, name):
            try:
                objects = collector.read(data, file)
            except UsageError as error:
                raise UsageError(f"error parsing {error}") from None
            for obj in objects:
                try:
                    kind = of_object(kinds, obj, file)
                except UnknownKindError as error:
                    kube.skipped.append(error)
                    continue
                obj["metadata"] = obj.get("metadata") or {}  # a review needs none
                if kind.resource.namespaced and not kube.args.on("local"):
                    _set_namespace(kube, obj)
                found.append((kind, obj, file))
    if not found:
        raise (
            kube.skipped.pop(0) if kube.skipped else UsageError(f"no objects passed to {kube.verb}")
        )
    return found


def new_collector(kube: Session) -> Collector:
    """Return a reader of manifests that prints its warnings."""
    return Collector(lambda warning: kube.ctx.err(f"Warning: {warning}\n"))


def _set_namespace(kube: Session, obj: Object) -> None:
    """Put an object in the namespace of the command; UsageError if it belongs in another."""
    metadata = obj["metadata"]
    requested, own = kube.args.text("namespace"), metadata.get("namespace")
    if requested and own and requested != own:
        raise UsageError(
            f'the namespace from the provided object "{own}" does not match the namespace '
            f"\"{requested}\". You must pass '--namespace={own}' to perform this operation."
        )
    metadata["namespace"] = str(own or requested or kube.config.namespace)


async def _contents(kube: Session, name: str) -> AsyncIterator[tuple[str, bytes]]:
    """Yield the name and content of each file, which is read only when it is needed."""
    ctx = kube.ctx
    if name == "-":
        data = bytearray()
        while chunk := await ctx.read():
            data += chunk
            _check_size(data, "STDIN")
        yield "STDIN", bytes(data)
    elif name.startswith(("http://", "https://")):
        yield name, await kube.download(name)
    elif not ctx.files.exists(ctx.path(name)):
        raise UsageError(f'the path "{name}" does not exist')
    elif not ctx.files.is_dir(ctx.path(name)):
        yield name, ctx.files.read(ctx.path(name))
    elif files := list(_manifests_in(kube, name)):
        for file in files:
            yield file, ctx.files.read(ctx.path(file))
    else:
        raise UsageError(f"error reading [{name}]: recognized file extensions are {SUFFIXES}")


def _manifests_in(kube: Session, directory: str) -> Iterator[str]:
    ctx = kube.ctx
    for entry in ctx.files.listdir(ctx.path(directory)):
        name = posixpath.join(directory, entry)
        if ctx.files.is_dir(ctx.path(name)):
            if kube.args.on("recursive"):
                yield from _manifests_in(kube, name)
        elif entry.endswith(SUFFIXES):
            yield name


def _check_size(data: bytearray, name: str) -> None:
    if len(data) > MAX_INPUT_BYTES:
        raise UsageError(
            f"{name} has more than {MAX_INPUT_BYTES >> 20} MiB; apply fewer objects at a time"
        )


async def download_in_cluster(ctx: ShellContext, address: str) -> bytes:
    """A manifest of a server in the cluster; raises UsageError."""
    try:
        url = Url.parse(address)
        ip = await resolve(ctx, url.host)
    except ValueError:
        raise UsageError(f'the URL passed to filename "{address}" is not valid') from None
    except ResolveError:
        raise UsageError(
            f'Get "{address}": dial tcp: lookup {url.host}: no such host. Emulated machines have '
            f"no internet access.\n{_WITHOUT_DOWNLOAD}"
        ) from None
    if url.scheme != "http":
        raise UsageError(
            f'unable to read URL "{address}": the built-in kubectl supports only http.\n'
            f"{_WITHOUT_DOWNLOAD}"
        )
    try:
        async with Exchange(ctx.network, ip, url.port) as exchange:
            await exchange.connect()
            await exchange.send("GET", url.target, [("Host", url.authority)], version="1.0")
            head = await exchange.head()
            data = bytearray()
            async for part in exchange.body("GET", head):
                data += part
                _check_size(data, address)
    except (OSError, EmptyReplyError, BadReplyError, ShortBodyError) as error:
        raise UsageError(f'Get "{address}": {error}') from None
    if head.status != HTTPStatus.OK:
        raise UsageError(
            f'unable to read URL "{address}", server reported {head.status} {head.reason}, '
            f"status code={head.status}"
        )
    return bytes(data)
