"""nginx's variables: the value of each for one request."""

from __future__ import annotations

import base64
import binascii
import datetime
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.http_head import to_text
from podwire.emulator.base.http_urls import origin_form
from podwire.emulator.userland.nginx.pages import numbers_of
from podwire.emulator.userland.workloads.web_site import log_time

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.userland.nginx.core.visit import Visit

_JOINED: Final = ("x-forwarded-for", "cookie")
# Variables of what an emulated nginx has not: clients' certificates, the PROXY protocol, limits.
_EMPTY: Final = ("ssl_", "tcpinfo_", "proxy_protocol_", "limit_req_status", "limit_conn_status")
_PREFIXES: Final = ("http_", "arg_", "cookie_", "sent_http_", "upstream_http_")


class Request(NamedTuple):
    """A request as it arrived; ``server`` is the address and port that the client connected to."""

    method: str
    target: str
    protocol: str
    headers: tuple[tuple[str, str], ...]
    client: tuple[str, int]
    server: tuple[str, int]
    connection: int  # the connection's serial number, $connection
    identifier: str  # $request_id
    keep_alive: bool = True
    body_bytes: int = 0
    # The TLS version, cipher and SNI; empty without TLS.
    tls: tuple[str, str, str] = ("", "", "")

    @property
    def is_secure(self) -> bool:
        """Whether it came over TLS."""
        return bool(self.tls[0])

    def header(self, name: str) -> str:
        """The values of a header, joined, or ""."""
        name = name.lower()
        return ", ".join(value for key, value in self.headers if key.lower() == name)


def basic_credentials(request: Request) -> tuple[bytes, bytes]:
    """Return the user and the password of basic authentication; both are empty without it."""
    scheme, _, text = request.header("Authorization").partition(" ")
    if scheme.lower() != "basic":
        return b"", b""
    try:
        user, colon, password = base64.b64decode(text.lstrip(), validate=True).partition(b":")
    except binascii.Error, ValueError:
        return b"", b""
    return (user, password) if colon else (b"", b"")


def _remote_user(visit: Visit) -> str:
    return to_text(basic_credentials(visit.request)[0])


def _forwarded(visit: Visit) -> str:
    before = visit.request.header("X-Forwarded-For")
    return f"{before}, {visit.request.client[0]}" if before else visit.request.client[0]


def _iso_time(visit: Visit) -> str:
    return datetime.datetime.fromtimestamp(visit.now_s, datetime.UTC).isoformat(timespec="seconds")


_VARIABLES: Final[Mapping[str, Callable[[Visit], str]]] = {
    "args": lambda v: v.args,
    "query_string": lambda v: v.args,
    "is_args": lambda v: "?" if v.args else "",
    "uri": lambda v: v.uri,
    "document_uri": lambda v: v.uri,
    "request_uri": lambda v: origin_form(v.request.target),
    "request": lambda v: f"{v.request.method} {v.request.target} {v.request.protocol}",
    "request_method": lambda v: v.request.method,
    "request_length": lambda v: str(v.request.body_bytes + v.request_head_bytes),
    "request_time": lambda v: f"{max(0.0, v.now_s - v.began_s):.3f}",
    "request_id": lambda v: v.request.identifier,
    "request_filename": lambda v: v.path_of(v.uri),
    "request_completion": lambda v: "OK" if v.status else "",
    "request_body": lambda v: to_text(v.body),
    "document_root": lambda v: v.root(),
    "realpath_root": lambda v: v.root(),
    "scheme": lambda v: "https" if v.request.is_secure else "http",
    "https": lambda v: "on" if v.request.is_secure else "",
    "ssl_protocol": lambda v: v.request.tls[0],
    "ssl_cipher": lambda v: v.request.tls[1],
    "ssl_server_name": lambda v: v.request.tls[2],
    "host": lambda v: v.host,
    "hostname": lambda v: v.site.hostname,
    "server_name": lambda v: v.server.name,
    "server_addr": lambda v: v.request.server[0],
    "server_port": lambda v: str(v.request.server[1]),
    "server_protocol": lambda v: v.request.protocol,
    "remote_addr": lambda v: v.request.client[0],
    "binary_remote_addr": lambda v: v.request.client[0],
    "realip_remote_addr": lambda v: v.request.client[0],
    "realip_remote_port": lambda v: str(v.request.client[1]),
    "connections_active": lambda v: str(v.site.open),
    "connections_reading": lambda _: "0",
    "connections_writing": lambda _: "1",
    "connections_waiting": lambda v: str(max(0, v.site.open - 1)),
    "remote_port": lambda v: str(v.request.client[1]),
    "remote_user": _remote_user,
    "content_length": lambda v: v.request.header("Content-Length"),
    "content_type": lambda v: v.request.header("Content-Type"),
    "connection": lambda v: str(v.request.connection),
    "connection_requests": lambda _: "1",
    "status": lambda v: f"{v.status:03}",
    "body_bytes_sent": lambda v: str(v.sent_bytes),
    "bytes_sent": lambda v: str(v.sent_bytes + v.head_bytes),
    "time_local": lambda v: log_time(v.now_s),
    "time_iso8601": _iso_time,
    "msec": lambda v: f"{v.now_s:.3f}",
    "pid": lambda _: "7",
    "pipe": lambda _: ".",
    "nginx_version": lambda v: v.site.version,
    "limit_rate": lambda _: "0",
    "gzip_ratio": lambda _: "",
    "proxy_host": lambda v: v.proxy_host,
    "proxy_port": lambda v: v.proxy_port,
    "proxy_add_x_forwarded_for": _forwarded,
    "upstream_addr": lambda v: ", ".join(each.address for each in v.attempts),
    "upstream_status": lambda v: ", ".join(str(each.status or "-") for each in v.attempts),
    "upstream_response_time": lambda v: ", ".join(f"{e.took_s:.3f}" for e in v.attempts),
    "upstream_connect_time": lambda v: ", ".join(e.connected for e in v.attempts),
    "upstream_header_time": lambda v: ", ".join(e.header_time for e in v.attempts),
    "upstream_response_length": lambda v: ", ".join(str(each.body_bytes) for each in v.attempts),
    "upstream_bytes_received": lambda v: ", ".join(str(each.body_bytes) for each in v.attempts),
    "upstream_cache_status": lambda _: "",
    "http2": lambda _: "",
}


def is_known(name: str) -> bool:
    """True for a variable that needs no ``set`` or ``map``."""
    return name in _VARIABLES or name.startswith((*_PREFIXES, *_EMPTY)) or name.isdecimal()


def value_of(visit: Visit, name: str) -> str:
    """The value of one of nginx's own variables."""
    if name in _VARIABLES:
        return _VARIABLES[name](visit)
    if name.startswith(_EMPTY):
        return ""
    if name.startswith("http_"):
        wanted = name[5:].replace("_", "-").lower()
        found = [value for key, value in visit.request.headers if key.lower() == wanted]
        # Up to 1.22, only some headers were joined.
        joined = wanted in _JOINED or numbers_of(visit.site.version) >= (1, 23)
        return ", ".join(found if joined else found[:1])
    if name.startswith("arg_"):
        wanted = name[4:].lower()
        for part in visit.args.split("&"):
            key, _, value = part.partition("=")
            if key.lower() == wanted:
                return value
        return ""
    if name.startswith("cookie_"):
        for part in re.split(r"[;,]\s*", visit.request.header("Cookie")):
            key, _, value = part.partition("=")
            if key == name[7:]:
                return value
        return ""
    kind, headers = "sent_http_", visit.sent_headers
    if name.startswith("upstream_http_"):
        kind, headers = "upstream_http_", visit.upstream_headers
    wanted = name.removeprefix(kind).replace("_", "-").lower()
    return next((value for key, value in headers if key.lower() == wanted), "")
