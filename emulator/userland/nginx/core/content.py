"""Static file responses: types, conditional requests, ranges and directory listings."""

from __future__ import annotations

import datetime
import email.utils
import html
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.core.response import FilePart
from podwire.emulator.userland.nginx.core.uri import escaped
from podwire.emulator.userland.workloads.web_site import byte_range

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.response import Outcome
    from podwire.emulator.userland.nginx.core.scope import Scope
    from podwire.emulator.userland.nginx.core.syntax import Files
    from podwire.emulator.userland.nginx.core.visit import Visit

# The types without a ``types`` block.
_FEW_TYPES: Final = {"html": "text/html", "gif": "image/gif", "jpg": "image/jpeg"}
_NAME_WIDTH: Final = 50
_CHARSET_TYPES: Final = frozenset(
    (
        *("text/html", "text/xml", "text/plain", "text/vnd.wap.wml"),
        *("application/javascript", "application/rss+xml"),
    )
)


def content_type(scope: Scope, uri: str) -> str:
    """The type of a path by its extension."""
    name = uri.rpartition("/")[2]
    extension = name.rpartition(".")[2].lower() if "." in name else ""
    default = scope.word("default_type", "text/plain")
    blocks = scope.all("types")
    if not blocks:
        return _FEW_TYPES.get(extension, default)
    for block in reversed(blocks):
        for each in block.block or ():
            if extension and extension in each.args:
                return each.name
    return default


def with_charset(scope: Scope, kind: str) -> str:
    """The type with the character set of ``charset``."""
    charset = scope.word("charset", "off")
    if charset == "off" or kind not in _CHARSET_TYPES:
        return kind
    return f"{kind}; charset={charset}"


def file_response(visit: Visit, path: str) -> Outcome:
    """The file, a part of it, or 304 if the client has it already."""
    files, request = visit.site.files, visit.request
    whole = visit.error_status not in (0, 200)
    size, modified = files.size(path), files.mtime(path)
    last = email.utils.formatdate(int(modified), usegmt=True)
    etag = f'"{int(modified):x}-{size:x}"' if visit.scope.is_on("etag", default=True) else ""
    tags = (("ETag", etag),) if etag else ()
    unmodified = request.header("If-Unmodified-Since")
    match = request.header("If-Match")
    if (unmodified and _seconds(unmodified) < int(modified)) or (
        match and match != "*" and etag not in _tags(match)
    ):
        return visit.fail(412)
    none, since = request.header("If-None-Match"), request.header("If-Modified-Since")
    if none or since:
        same = not since or _seconds(since) == int(modified)
        same_tag = not none or none == "*" or etag in _tags(none)
        if same and same_tag and not whole:
            return visit.response(304, b"", modified=last, headers=tags)
    kind = content_type(visit.scope, visit.uri)
    wanted = request.header("Range")
    condition = request.header("If-Range")
    if not wanted or whole or (condition and condition not in (etag, last)):
        body = FilePart(path, 0, size)
        tail = () if whole else (("Accept-Ranges", "bytes"),)
        return visit.response(200, body, kind=kind, modified=last, headers=tags, tail=tail)
    span = byte_range(wanted, size)
    if span is None:
        if re.fullmatch(r"bytes=[0-9]+-[0-9]*", wanted):
            return visit.fail(416, headers=(("Content-Range", f"bytes */{size}"),))
        body, tail = FilePart(path, 0, size), (("Accept-Ranges", "bytes"),)
        return visit.response(200, body, kind=kind, modified=last, headers=tags, tail=tail)
    return visit.response(
        206,
        FilePart(path, span[0], span[1] + 1),
        kind=kind,
        modified=last,
        headers=tags,
        tail=(("Content-Range", f"bytes {span[0]}-{span[1]}/{size}"),),
    )


def why_missing(files: Files, path: str) -> str:
    """The error of open(2) for a path that does not exist."""
    while path := path.rpartition("/")[0]:
        if files.exists(path):
            return "2: No such file or directory" if files.is_dir(path) else "20: Not a directory"
    return "2: No such file or directory"


def _tags(header: str) -> list[str]:
    return [each.strip().removeprefix("W/") for each in header.split(",")]


def _seconds(text: str) -> float:
    try:
        return email.utils.parsedate_to_datetime(text).timestamp()
    except (ValueError, OverflowError):
        return -1.0


def listing(files: Files, path: str, uri: str, scope: Scope) -> bytes:
    """The page of ``autoindex on``."""
    exact = scope.is_on("autoindex_exact_size", default=True)
    rows = []
    names = [name for name in files.listdir(path) if not name.startswith(".")]
    folders = {name for name in names if files.is_dir(f"{path}{name}")}
    for name in sorted(names, key=lambda each: (each not in folders, each)):
        slash = "/" if name in folders else ""
        shown = name + slash
        padding = _NAME_WIDTH - len(shown)
        if padding < 0:
            shown, padding = name[: _NAME_WIDTH - 3] + "..>", 0
        moment = datetime.datetime.fromtimestamp(files.mtime(path + name), datetime.UTC)
        size = "-" if slash else _size(files.size(path + name), exact=exact)
        months = [
            "Jan",
            "Feb",
            "Mar",
            "Apr",
            "May",
            "Jun",
            "Jul",
            "Aug",
            "Sep",
            "Oct",
            "Nov",
            "Dec",
        ]
        date = f"{moment:%d}-{months[moment.month - 1]}-{moment:%Y %H:%M}"
        link = escaped(name).replace(":", "%3A") + slash
        rows.append(
            f'<a href="{link}">{html.escape(shown)}</a>{" " * padding} {date} '
            f"{size:>{19 if exact else 7}}\r\n"
        )
    title = html.escape(f"Index of {uri}")
    return (
        f"<html>\r\n<head><title>{title}</title></head>\r\n<body>\r\n<h1>{title}</h1><hr><pre>"
        f'<a href="../">../</a>\r\n{"".join(rows)}</pre><hr></body>\r\n</html>\r\n'
    ).encode("utf-8", "surrogateescape")


def _size(size: int, *, exact: bool) -> str:
    if exact or size < 10_000:
        return str(size)
    if size > 1024 * 1024 - 1:
        return f"{(size + 512 * 1024) // (1024 * 1024)}M"
    return f"{(size + 512) // 1024}K"
