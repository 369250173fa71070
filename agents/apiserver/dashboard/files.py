"""Serves the files of the browser application below ``/ui/``.

They come from two directories, which the browser sees as one: the dashboard's ``app/``, and the
map's, which has the Network page.  A path may exist in only one of them.
"""

from __future__ import annotations

import re
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.agents.apiserver.protocol.streaming import SAME_SITE_COOKIE
from podwire.emulator.base.installation import IMPORT_ROOT
from podwire.emulator.kube.apimachinery.status import no_such_path

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.apiserver.protocol.request import Request

# The map is in a higher layer, so it cannot be imported here; its directory is found by its path.
FOLDERS: Final = (
    Path(__file__).parent / "app",
    Path(IMPORT_ROOT, "podwire", "map", "app"),
)
MEDIA_TYPES: Final = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}
# Scripts, styles and connections of this server only, nothing inline, no text becomes HTML.
POLICY: Final = "; ".join(
    (
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "img-src 'self'",
        "connect-src 'self'",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    )
)
_NAME: Final = re.compile(r"[a-z][a-z0-9-]*(\.[a-z]+)?")


def serve(request: Request, parts: Sequence[str]) -> web.StreamResponse:
    """Answer GET of ``/ui`` followed by ``parts``.  StatusError 404."""
    if not parts and not request.path.endswith("/"):
        # Relative: a proxy may have put a prefix before the path.
        return web.Response(status=307, headers={"Location": "ui/"})
    path = _find(parts or ("index.html",))
    if path is None:
        raise no_such_path()
    media_type = MEDIA_TYPES[path.suffix]
    content = path.read_bytes()
    tag = f'"{zlib.crc32(content):08x}-{len(content)}"'
    headers = {
        "Cache-Control": "no-cache, private",
        "Content-Security-Policy": POLICY,
        "ETag": tag,
        "Referrer-Policy": "no-referrer",
        "Set-Cookie": f"{SAME_SITE_COOKIE}=1; Path=/; SameSite=Strict; HttpOnly",
        "X-Content-Type-Options": "nosniff",
    }
    if request.headers.get("If-None-Match") == tag:
        return web.Response(status=304, headers=headers)
    return web.Response(body=content, content_type=media_type, charset="utf-8", headers=headers)


def _find(parts: Sequence[str]) -> Path | None:
    """Return the application's file at a path, or None if there is none."""
    if not all(map(_NAME.fullmatch, parts)):
        return None
    for folder in FOLDERS:
        path = folder.joinpath(*parts)
        if path.suffix in MEDIA_TYPES and path.is_file():
            return path
    return None
