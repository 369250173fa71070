"""Static file responses: types, conditional requests, ranges and directory listings."""

from __future__ import annotations

import datetime
import email.utils
import html
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.core.conditions import CONDITIONS, select
from podwire.emulator.userland.nginx.core.response import FilePart
from podwire.emulator.userland.nginx.core.uri import escaped
from podwire.emulator.userland.permissions import READ
from podwire.emulator.userland.workloads.web_site import MONTHS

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
    if is_denied(files, path, READ):
        return forbidden(visit, path)
    size, modified = files.size(path), files.mtime(path)
    last = email.utils.formatdate(int(modified), usegmt=True)
    etag = f'"{int(modified):x}-{size:x}"' if visit.scope.is_on("etag", default=True) else ""
    tags = (("ETag", etag),) if etag else ()
    given = (
        {}
        if whole
        else {name.lower(): value for name, value in request.headers if name.lower() in CONDITIONS}
    )
    status, begin, end = select(given, etag, int(modified), size) if given else (200, 0, size)
    if status == 304:
        return visit.response(304, b"", modified=last, headers=tags)
    if status == 412:
        return visit.fail(412)
    if status == 416:
        return visit.fail(416, headers=(("Content-Range", f"bytes */{size}"),))
    if status == 206:
        described = ("Content-Range", f"bytes {begin}-{end - 1}/{size}")
    else:
        described = ("Accept-Ranges", "bytes")
    return visit.response(
        status,
        FilePart(path, begin, end),
        kind=content_type(visit.scope, visit.uri),
        modified=last,
        headers=tags,
        tail=() if whole else (described,),
    )


def is_denied(files: Files, path: str, wanted: int) -> bool:
    """Return whether the permissions of a path, or of a directory above it, exclude the workers."""
    try:
        files.check_access(path, wanted)
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def forbidden(visit: Visit, path: str) -> Outcome:
    """Log that a file's permissions deny access, and respond with 403."""
    visit.log_error(f'open() "{path}" failed (13: Permission denied)')
    return visit.fail(403)


def why_missing(files: Files, path: str) -> str:
    """The error of open(2) for a path that does not exist."""
    while path := path.rpartition("/")[0]:
        if files.exists(path):
            return "2: No such file or directory" if files.is_dir(path) else "20: Not a directory"
    return "2: No such file or directory"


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
        date = f"{moment:%d}-{MONTHS[moment.month - 1]}-{moment:%Y %H:%M}"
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
