"""curl's request body: ``-d`` and its variants, forms (``-F``) and files (``-T``)."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext

FORM: Final = "application/x-www-form-urlencoded"
# What ``-d @file`` leaves out.
_LINE_ENDS: Final = b"\r\n\0"


class FileError(Exception):
    """A file of the command line cannot be read; the text is its name."""


class Body(NamedTuple):
    """The body of a request, and its Content-Type."""

    data: bytes
    type: str = ""


async def _read(ctx: ShellContext, name: str) -> bytes:
    """A file, or standard input for ``-``."""
    if name == "-":
        parts = []
        while part := await ctx.read():
            parts.append(part)
        return b"".join(parts)
    try:
        return ctx.files.read(ctx.path(name))
    except OSError:
        raise FileError(name) from None


async def posted(ctx: ShellContext, given: list[tuple[str, str]], *, warns: bool) -> Body:
    """All ``-d`` of a command line, each with the name of its option, joined by ``&``."""
    parts = []
    for option, text in given:
        try:
            parts.append(await _part(ctx, option, text))
        except FileError as error:
            parts.append(b"")
            if warns:
                what = f'Couldn\'t read data from file "{error}", this makes an empty POST.'
                ctx.err(f"Warning: {what}\n")
    is_json = any(option == "--json" for option, _ in given)
    return Body((b"" if is_json else b"&").join(parts), FORM)


async def _part(ctx: ShellContext, option: str, text: str) -> bytes:
    if option == "--data-urlencode":
        return await _encoded(ctx, text)
    if option == "--data-raw" or not text.startswith("@"):
        return text.encode("utf-8", "surrogateescape")
    data = await _read(ctx, text[1:])
    return data if option in ("--data-binary", "--json") else data.translate(None, _LINE_ENDS)


async def _encoded(ctx: ShellContext, text: str) -> bytes:
    """``content``, ``name=content``, ``@file`` or ``name@file``."""
    at = min((place for place in (text.find("="), text.find("@")) if place >= 0), default=-1)
    name, content = text[: max(at, 0)], text[at + 1 :]
    data = content.encode("utf-8", "surrogateescape")
    if at >= 0 and text[at] == "@":
        data = await _read(ctx, content)
    return (f"{name}=" if name else "").encode() + quote(data, safe="").encode()


async def form(ctx: ShellContext, fields: list[str]) -> Body:
    """``name=value``, ``name=@file`` or ``name=<file`` each, with ``;type=`` and ``;filename=``."""
    boundary = f"------------------------{ctx.rng.getrandbits(64):016x}"
    parts = []
    for field in fields:
        name, _, value = field.partition("=")
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"'
        if value[:1] not in ("@", "<"):
            parts.append(f"{head}\r\n\r\n{value}\r\n".encode())
            continue
        path, *settings = value[1:].split(";")
        given = dict(each.strip().partition("=")[::2] for each in settings)
        data = await _read(ctx, path)
        if value[0] == "@":
            shown = given.get("filename", posixpath.basename(path))
            kind = given.get("type") or _type_of(shown)
            head += f'; filename="{shown}"\r\nContent-Type: {kind}'
        parts.append(f"{head}\r\n\r\n".encode() + data + b"\r\n")
    end = f"--{boundary}--\r\n".encode()
    return Body(b"".join(parts) + end, f"multipart/form-data; boundary={boundary}")


async def uploaded(ctx: ShellContext, name: str) -> Body:
    """The file of ``-T``."""
    return Body(await _read(ctx, name))


def _type_of(name: str) -> str:
    """The types that curl infers from file extensions."""
    known = {
        ".gif": "image/gif", ".jpg": "image/jpeg", ".jpeg": "image/jpeg", ".png": "image/png",
        ".svg": "image/svg+xml", ".txt": "text/plain", ".htm": "text/html", ".html": "text/html",
        ".pdf": "application/pdf", ".xml": "application/xml",
    }  # fmt: skip
    return known.get(posixpath.splitext(name)[1].lower(), "application/octet-stream")
