"""Built-in pages and time formats, shared by the default site and configured sites."""

from __future__ import annotations

import datetime
import email.utils
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

LATEST: Final = "1.29.3"
# Last-Modified of index.html in the official packages; other versions take the nearest older one.
_PAGE_TIMES: Final[Mapping[tuple[int, ...], str]] = {
    (1, 7, 9): "Tue, 23 Dec 2014 16:25:09 GMT",
    (1, 9, 1): "Tue, 26 May 2015 15:02:09 GMT",
    (1, 14, 2): "Tue, 04 Dec 2018 14:44:49 GMT",
    (1, 16, 1): "Tue, 13 Aug 2019 10:05:00 GMT",
    (1, 19, 0): "Tue, 26 May 2020 15:00:20 GMT",
    (1, 21, 6): "Tue, 25 Jan 2022 15:03:52 GMT",
    (1, 25, 3): "Tue, 24 Oct 2023 13:46:47 GMT",
    (1, 27, 0): "Tue, 28 May 2024 13:22:30 GMT",
}
# The titles of nginx's pages; other statuses have none.
TITLES: Final = {
    301: "Moved Permanently",
    302: "Found",
    303: "See Other",
    307: "Temporary Redirect",
    308: "Permanent Redirect",
    400: "Bad Request",
    401: "Authorization Required",
    402: "Payment Required",
    403: "Forbidden",
    404: "Not Found",
    405: "Not Allowed",
    406: "Not Acceptable",
    408: "Request Time-out",
    409: "Conflict",
    410: "Gone",
    411: "Length Required",
    412: "Precondition Failed",
    413: "Request Entity Too Large",
    414: "Request-URI Too Large",
    415: "Unsupported Media Type",
    416: "Requested Range Not Satisfiable",
    421: "Misdirected Request",
    429: "Too Many Requests",
    500: "Internal Server Error",
    501: "Not Implemented",
    502: "Bad Gateway",
    503: "Service Temporarily Unavailable",
    504: "Gateway Time-out",
    505: "HTTP Version Not Supported",
    507: "Insufficient Storage",
}
_STYLE_OLD = """\
<style>
    body {
        width: 35em;
        margin: 0 auto;
        font-family: Tahoma, Verdana, Arial, sans-serif;
    }
</style>
"""
_STYLE_NEW = """\
<style>
html { color-scheme: light dark; }
body { width: 35em; margin: 0 auto;
font-family: Tahoma, Verdana, Arial, sans-serif; }
</style>
"""
_WELCOME = """\
<!DOCTYPE html>
<html>
<head>
<title>Welcome to nginx!</title>
{style}</head>
<body>
<h1>Welcome to nginx!</h1>
<p>If you see this page, the nginx web server is successfully installed and
working. Further configuration is required.</p>

<p>For online documentation and support please refer to
<a href="http://nginx.org/">nginx.org</a>.<br/>
Commercial support is available at
<a href="http://nginx.com/">nginx.com</a>.</p>

<p><em>Thank you for using nginx.</em></p>
</body>
</html>
"""


_SORRY = """\
<!DOCTYPE html>
<html>
<head>
<title>Error</title>
{style}</head>
<body>
<h1>An error occurred.</h1>
<p>Sorry, the page you are looking for is currently unavailable.<br/>
Please try again later.</p>
<p>If you are the system administrator of this resource then you should check
the error log for details.</p>
<p><em>Faithfully yours, nginx.</em></p>
</body>
</html>
"""


def numbers_of(version: str) -> tuple[int, ...]:
    """``1.25.3`` as numbers that can be compared."""
    return tuple(int(part) for part in version.split("."))


def welcome_page(version: str) -> bytes:
    """index.html: 612 bytes up to 1.21.4, 615 bytes since, with a dark colour scheme."""
    return _WELCOME.format(style=_style(version)).encode()


def sorry_page(version: str) -> bytes:
    """50x.html, for the errors of servers behind nginx."""
    return _SORRY.format(style=_style(version)).encode()


def _style(version: str) -> str:
    return _STYLE_NEW if numbers_of(version) >= (1, 21, 5) else _STYLE_OLD


def page_time(version: str) -> float:
    """The modification time of index.html in Unix seconds."""
    numbers = numbers_of(version)
    older = [key for key in _PAGE_TIMES if key <= numbers]
    text = _PAGE_TIMES[max(older)] if older else _PAGE_TIMES[1, 7, 9]
    return email.utils.parsedate_to_datetime(text).timestamp()


def error_body(status: int, version: str, *, tokens: bool = True) -> bytes:
    """An error page as in ngx_http_special_response.c; since 1.15.6 it has no background colour.

    Without ``tokens``, as after ``server_tokens off``, it omits the version.
    """
    title = f"{status} {TITLES.get(status, '')}"
    body = "<body>" if numbers_of(version) >= (1, 15, 6) else '<body bgcolor="white">'
    server = f"nginx/{version}" if tokens else "nginx"
    return (
        f"<html>\r\n<head><title>{title}</title></head>\r\n{body}\r\n"
        f"<center><h1>{title}</h1></center>\r\n<hr><center>{server}</center>\r\n"
        "</body>\r\n</html>\r\n"
    ).encode()


def error_time(unix_s: float) -> str:
    """``2026/11/22 02:51:32``, as lines of the error log begin."""
    return f"{datetime.datetime.fromtimestamp(unix_s, datetime.UTC):%Y/%m/%d %H:%M:%S}"
