"""The pages that the server generates: error pages and directory listings."""

from __future__ import annotations

import html
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

if TYPE_CHECKING:
    from collections.abc import Iterable

# Since this version the pages are of HTML 4.01; index.html changed as well.
NEW_PAGES: Final = (2, 4, 66)
_STRICT: Final = (
    '<!DOCTYPE HTML PUBLIC "-//W3C//DTD HTML 4.01//EN" "http://www.w3.org/TR/html4/strict.dtd">'
)
REASONS: Final = {
    200: "OK",
    206: "Partial Content",
    301: "Moved Permanently",
    302: "Found",
    303: "See Other",
    304: "Not Modified",
    307: "Temporary Redirect",
    308: "Permanent Redirect",
    400: "Bad Request",
    403: "Forbidden",
    404: "Not Found",
    405: "Method Not Allowed",
    410: "Gone",
    413: "Request Entity Too Large",
    416: "Requested Range Not Satisfiable",
    500: "Internal Server Error",
    501: "Not Implemented",
    502: "Bad Gateway",
    503: "Service Unavailable",
    504: "Gateway Timeout",
}
_TEXTS: Final = {
    400: "Your browser sent a request that this server could not understand.<br />\n",
    403: "You don't have permission to access this resource.",
    404: "The requested URL was not found on this server.",
    405: "The requested method {method} is not allowed for this URL.",
    410: "The requested resource is no longer available on this server and there is no forwarding "
    "address.\nPlease remove all references to this resource.",
    416: "None of the range-specifier values in the Range\nrequest-header field overlap the "
    "current extent\nof the selected resource.",
    501: "{method} not supported for current URL.<br />\n",
    502: "The proxy server received an invalid\nresponse from an upstream server.<br />\n",
    503: "The server is temporarily unable to service your\nrequest due to maintenance downtime or "
    "capacity\nproblems. Please try again later.",
}
_OTHER: Final = (
    "The server encountered an internal error or\nmisconfiguration and was unable to complete\n"
    "your request."
)


def index_page(version: tuple[int, ...]) -> bytes:
    """index.html of the image."""
    if version < NEW_PAGES:
        return b"<html><body><h1>It works!</h1></body></html>\n"
    return (
        f"{_STRICT}\n<html>\n<head>\n<title>It works! Apache httpd</title>\n</head>\n<body>\n"
        "<p>It works!</p>\n</body>\n</html>\n"
    ).encode("utf-8", "surrogateescape")


def error_page(status: int, version: tuple[int, ...], *, method: str = "", to: str = "") -> bytes:
    """The page for a status; ``to`` is where a redirection leads."""
    doctype = (
        _STRICT if version >= NEW_PAGES else '<!DOCTYPE HTML PUBLIC "-//IETF//DTD HTML 2.0//EN">'
    )
    title = REASONS.get(status, "Unknown")
    text = _TEXTS.get(status, _OTHER).format(method=html.escape(method))
    if to:
        text = f'The document has moved <a href="{html.escape(to)}">here</a>.'
    return (
        f"{doctype}\n<html><head>\n<title>{status} {title}</title>\n</head><body>\n"
        f"<h1>{title}</h1>\n<p>{text}</p>\n</body></html>\n"
    ).encode("utf-8", "surrogateescape")


def listing(path: str, names: Iterable[str], version: tuple[int, ...]) -> bytes:
    """A directory without an index; names of directories end with a slash."""
    old = '<!DOCTYPE HTML PUBLIC "-//W3C//DTD HTML 3.2 Final//EN">'
    title = f"Index of {html.escape(path.rstrip('/') or '/')}"
    items = []
    if path != "/":
        parent = path.rstrip("/").rpartition("/")[0]
        items.append(f'<li><a href="{quote(parent)}/"> Parent Directory</a></li>\n')
    items += [f'<li><a href="{quote(name)}"> {html.escape(name)}</a></li>\n' for name in names]
    return (
        f"{_STRICT if version >= NEW_PAGES else old}\n<html>\n <head>\n  <title>{title}</title>\n"
        f" </head>\n <body>\n<h1>{title}</h1>\n<ul>{''.join(items)}</ul>\n</body></html>\n"
    ).encode("utf-8", "surrogateescape")
