"""Reads the objects that ``-f`` names: files and directories of the machine, or standard input."""

from __future__ import annotations

import posixpath
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import of_object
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
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session
    from podwire.emulator.userland.shell.context import ShellContext

SUFFIXES: Final = (".json", ".yaml", ".yml")


async def read_objects(kube: Session) -> list[tuple[Kind, Object, str]]:
    """Each object with its kind and the name of its file; raises UsageError."""
    if kube.args.text("selector") and kube.verb != "expose":
        raise UsageError("--selector with --filename is not emulated; use only one of them")
    kinds = await kube.kinds()
    found = []
    for name in kube.args.all("filename"):
        for file, text in await _texts(kube, name):
            try:
                documents = load_yaml(text)
            except UsageError as error:
                raise UsageError(f"error parsing {file}: {error}") from None
            for document in documents:
                for obj in _objects(document, file):
                    kind = of_object(kinds, obj, file)
                    if kind.resource.namespaced:
                        _set_namespace(kube, obj)
                    found.append((kind, obj, file))
    if not found:
        raise UsageError("no objects passed to " + kube.verb)
    return found


def _set_namespace(kube: Session, obj: Object) -> None:
    """Put an object in the namespace of the command; UsageError if it belongs in another."""
    metadata = obj.setdefault("metadata", {})
    requested, own = kube.args.text("namespace"), metadata.get("namespace")
    if requested and own and requested != own:
        raise UsageError(
            f'the namespace from the provided object "{own}" does not match the namespace '
            f"\"{requested}\". You must pass '--namespace={own}' to perform this operation."
        )
    metadata["namespace"] = str(own or requested or kube.namespace)


def _objects(document: Any, file: str) -> list[Object]:
    """The objects of a document, which may be a List."""
    if document is None:
        return []
    if not isinstance(document, dict):
        raise UsageError(f"error parsing {file}: not a Kubernetes object")
    if document.get("kind") == "List":
        return [each for item in document.get("items") or () for each in _objects(item, file)]
    if not isinstance(document.get("metadata") or {}, dict):
        raise UsageError(f"error parsing {file}: metadata must be a mapping")
    return [document]


async def _texts(kube: Session, name: str) -> list[tuple[str, str]]:
    ctx = kube.ctx
    if name == "-":
        data = b""
        while chunk := await ctx.read():
            data += chunk
            if len(data) > MAX_INPUT_BYTES:
                raise UsageError(f"the input has more than {MAX_INPUT_BYTES >> 20} MiB")
        return [("STDIN", data.decode("utf-8", "replace"))]
    if name.startswith(("http://", "https://")):
        return [(name, await kube.download(name))]
    path = ctx.path(name)
    if not ctx.files.exists(path):
        raise UsageError(f'the path "{name}" does not exist')
    if not ctx.files.is_dir(path):
        return [(name, ctx.files.read(path).decode("utf-8", "replace"))]
    texts = []
    for entry in ctx.files.listdir(path):
        inner = posixpath.join(name, entry)
        if ctx.files.is_dir(ctx.path(inner)):
            if kube.args.on("recursive"):
                texts += await _texts(kube, inner)
        elif entry.endswith(SUFFIXES):
            texts.append((inner, ctx.files.read(ctx.path(inner)).decode("utf-8", "replace")))
    if not texts:
        raise UsageError(f"error reading [{name}]: recognized file extensions are {SUFFIXES}")
    return texts


async def download_in_cluster(ctx: ShellContext, address: str) -> str:
    """A manifest of a server in the cluster; raises UsageError."""
    try:
        url = Url.parse(address)
        ip = await resolve(ctx, url.host)
    except ValueError:
        raise UsageError(f'the URL passed to filename "{address}" is not valid') from None
    except ResolveError:
        raise UsageError(
            f'Get "{address}": dial tcp: lookup {url.host}: no such host. Emulated machines have '
            "no internet access; run 'kubectl apply -f' on the host to read this URL"
        ) from None
    if url.scheme != "http":
        raise UsageError(f'unable to read URL "{address}": the built-in kubectl supports only http')
    try:
        async with Exchange(ctx.network, ip, url.port) as exchange:
            await exchange.connect()
            await exchange.send("GET", url.target, [("Host", url.authority)], version="1.0")
            head = await exchange.head()
            data = b"".join([part async for part in exchange.body("GET", head)])
    except (OSError, EmptyReplyError, BadReplyError, ShortBodyError) as error:
        raise UsageError(f'Get "{address}": {error}') from None
    if head.status != HTTPStatus.OK:
        raise UsageError(
            f'unable to read URL "{address}", server reported {head.status} {head.reason}, '
            f"status code={head.status}"
        )
    return data.decode("utf-8", "replace")
