"""Processes one request through nginx's phases, up to the response."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.core.access import rejection
from podwire.emulator.userland.nginx.core.arguments import bytes_of
from podwire.emulator.userland.nginx.core.content import (
    content_type,
    file_response,
    forbidden,
    is_denied,
    listing,
    why_missing,
    with_charset,
)
from podwire.emulator.userland.nginx.core.headers import ordered_headers
from podwire.emulator.userland.nginx.core.proxy import forward
from podwire.emulator.userland.nginx.core.request_head import BAD_HOST
from podwire.emulator.userland.nginx.core.response import NO_ANSWER, Attempt, FilePart, Response
from podwire.emulator.userland.nginx.core.rewrite import Rewriter
from podwire.emulator.userland.nginx.core.scope import Choice, Location, Scope
from podwire.emulator.userland.nginx.core.template import template
from podwire.emulator.userland.nginx.core.uri import escaped, split_target
from podwire.emulator.userland.nginx.core.variables import value_of
from podwire.emulator.userland.nginx.pages import TITLES, error_body, error_time
from podwire.emulator.userland.permissions import EXECUTE, READ

if TYPE_CHECKING:
    import re
    from collections.abc import Callable

    from podwire.emulator.userland.nginx.core.config import Server
    from podwire.emulator.userland.nginx.core.maps import Map
    from podwire.emulator.userland.nginx.core.response import Headers, Outcome
    from podwire.emulator.userland.nginx.core.site import NginxSite
    from podwire.emulator.userland.nginx.core.syntax import Directive
    from podwire.emulator.userland.nginx.core.variables import Request

# NGX_HTTP_MAX_URI_CHANGES: how often a request may get another path.
MAX_URI_CHANGES: Final = 10
DEFAULT_MAX_BODY: Final = 1024 * 1024
# After these answers nginx closes the connection.
_LAST: Final = frozenset((400, 413, 414, 500, 501, 505))
# Status lines that differ from the title of the page.
_REASONS: Final = {200: "OK", 201: "Created", 202: "Accepted", 204: "No Content",
                   206: "Partial Content", 302: "Moved Temporarily", 304: "Not Modified",
                   401: "Unauthorized"}  # fmt: skip


class Visit:
    """One request, with everything that variables can ask for."""

    site: NginxSite
    server: Server
    request: Request
    host: str
    uri: str
    args: str
    body: bytes
    has_length: bool
    began_s: float
    now_s: float
    request_head_bytes: int
    status: int
    sent_bytes: int
    head_bytes: int
    proxy_host: str
    proxy_port: str

    def __init__(
        self, site: NginxSite, server: Server, request: Request, host: str, now_s: float
    ) -> None:
        self.site = site
        self.server = server
        self.request = request
        self.method = request.method
        self.host = host
        self.began_s = self.now_s = now_s
        self.scope: Scope = server
        self.location: Location | None = None
        self.uri, self.args = "/", ""
        # The response details that variables expose.
        self.status = 0
        self.sent_bytes = 0
        self.head_bytes = 0
        self.request_head_bytes = len(request.target) + len(request.method) + 14 + sum(
            len(name) + len(value) + 4 for name, value in request.headers
        )  # fmt: skip
        self.sent_headers: Headers = ()
        self.upstream_headers: Headers = ()
        self.attempts: list[Attempt] = []
        self.proxy_host = self.proxy_port = ""
        self.body = b""
        self.has_length = bool(request.header("Content-Length"))
        # The status that replaces the response's status, after ``error_page``.
        self.error_status = 0
        # True while the path is still that of the request, so that proxies can pass it unchanged.
        self.unchanged = True
        # False after ``rewrite … break``: then proxies do not replace the location's prefix.
        self.in_location = True
        # Lines for the error log.
        self.errors: list[str] = []
        # True once the path is not the client's any more.
        self.internal = False
        # The hooks of a content handler: one gets the request's whole body before any response, and
        # the other may change the headers of that response.
        self.on_body: Callable[[bytes], None] | None = None
        self.filter_headers: Callable[[Headers], Headers] | None = None
        self._on_error_page = False
        self._changes = MAX_URI_CHANGES  # how many rewrites and internal redirects remain
        self._set: dict[str, str] = {}
        # Variables of ``map`` that are being evaluated.
        self._mapping: set[str] = set()
        self._captures: re.Match[str] | None = None

    # -- variables -----------------------------------------------------------------------------

    def value(self, name: str) -> str:
        """The value of a variable, "" if it has none."""
        if name in self._set:
            return self._set[name]
        if name.isdecimal():
            match = self._captures
            if match is None or int(name) > match.re.groups:
                return ""
            return match[int(name)] or ""
        if (found := self.site.config.maps.get(name)) is not None:
            return self._mapped(name, found)
        return value_of(self, name)

    def _mapped(self, name: str, table: Map) -> str:
        if name in self._mapping:
            self.log_error(f'cycle while evaluating variable "{name}"')
            return ""
        self._mapping.add(name)
        try:
            text, match = table.find(self.fill(table.source))
            if match is not None:
                self.capture(match)
            return self.fill(text)
        finally:
            self._mapping.remove(name)

    def has(self, name: str) -> bool:
        """Return whether a variable counts as set even if empty; the log shows others as "-"."""
        return name == "is_args" or name in self._set or name in self.site.config.maps

    def fill(self, text: str) -> str:
        """The text with the variables' values."""
        return template(text).fill(self.value)

    def set_variable(self, name: str, value: str) -> None:
        """Assign a variable, as the directive ``set`` does."""
        if name == "args":
            self.args = value
        else:
            self._set[name] = value

    def capture(self, match: re.Match[str]) -> None:
        """Keep what an expression has matched, for $1 and named groups."""
        self._captures = match
        self._set |= {name: value or "" for name, value in match.groupdict().items()}

    # -- files ---------------------------------------------------------------------------------

    def _root_directive(self) -> tuple[Directive | None, Scope | None]:
        scope: Scope | None = self.scope
        while scope is not None:
            for name in ("alias", "root"):
                if name in scope.own:
                    return scope.own[name][0], scope
            scope = scope.parent
        return None, None

    def root(self) -> str:
        """$document_root."""
        directive, _ = self._root_directive()
        path = self.fill(directive.args[0]) if directive else "html"
        return path if path.startswith("/") else f"{self.site.config.prefix}/{path}"

    def path_of(self, uri: str) -> str:
        """The file that a path names."""
        directive, scope = self._root_directive()
        if directive is not None and directive.name == "alias" and isinstance(scope, Location):
            return self.root() + (uri[len(scope.name) :] if scope.regex is None else "")
        return self.root().rstrip("/") + uri

    # -- phases --------------------------------------------------------------------------------

    def begin(self) -> Outcome:
        """The answer to the request, or the request to a proxied server."""
        merge = self.server.is_on("merge_slashes", default=True)
        # A content handler, such as the Gateway's, has no document root that ``..`` could leave.
        has_handler = self.site.content is not None
        parts = split_target(
            self.request.target, merge_slashes=merge, ignores_extra_parents=has_handler
        )
        host = self.request.header("Host")
        if not host and self.request.protocol == "HTTP/1.1":
            parts = None
        if parts is None or BAD_HOST.search(host):
            return self.fail(400)
        self.uri, self.args = parts
        if not self.request.protocol.startswith(("HTTP/1.", "HTTP/0.9")):
            return self.fail(505)
        if self.method == "TRACE":
            return self.fail(405)
        return self._from_server()

    def _from_server(self) -> Outcome:
        self.scope = self.server
        found = Rewriter(self, self.server).run(self.server)
        return self._in_location() if found is None else found

    def _in_location(self) -> Outcome:
        """Find the location of the path, and run its phases."""
        while True:
            self.in_location = True
            locations = self.server.locations
            other = locations.redirected(self.uri)
            if other is not None and "proxy_pass" in other.own and self.uri not in locations.exact:
                query = f"?{self.args}" if self.args else ""
                self.scope = other
                return self.redirected(301, escaped(other.name) + query)
            choice = Choice.of(self.uri, locations)
            if choice.match is not None:
                self.capture(choice.match)
            self.location = choice.location
            self.scope = self.location or self.server
            if "internal" in self.scope.own and not self.internal:
                return self.fail(404)
            found = self._rewritten()
            if found is not None:
                return found

    def _rewritten(self) -> Outcome | None:
        """Run the location's phases; None if another location must be found for a new path."""
        if self.request.body_bytes > self.max_body() and not self._on_error_page:
            size = self.request.body_bytes
            self.log_error(f"client intended to send too large body: {size} bytes")
            return self.fail(413)
        place = self.scope
        for directive in place.own.get("limit_except", []):
            methods = {each.upper() for each in directive.args}
            if self.method not in methods | ({"HEAD"} if "GET" in methods else set()):
                self.scope = Scope(directive.block or (), place)
        rewriter = Rewriter(self, self.scope)
        found = rewriter.run(self.scope)
        if found is not None:
            return found
        self.scope = rewriter.scope
        if not rewriter.moved:
            return self._allowed()
        return None if self._may_change("processing") else self.fail(500)

    def max_body(self) -> int:
        """The most bytes that a request's body may have here."""
        limit = self.scope.one("client_max_body_size")
        return (bytes_of(limit.args[0]) or sys.maxsize) if limit else DEFAULT_MAX_BODY

    def _may_change(self, doing: str = "internally redirecting to", target: str = "") -> bool:
        self.unchanged = False
        self._changes -= 1
        if self._changes < 0:
            target = target or self.uri
            self.log_error(f'rewrite or internal redirection cycle while {doing} "{target}"')
        return self._changes >= 0

    def _allowed(self) -> Outcome:
        """Run the phases after rewriting: access, ``try_files`` and content."""
        if (rejected := rejection(self)) is not None:
            return rejected
        if "try_files" in self.scope.own:
            found = self._try_files(self.scope.own["try_files"][0].args)
            if found is not None:
                return found
        return self._content()

    def _try_files(self, args: tuple[str, ...]) -> Outcome | None:
        *names, last = args
        for name in names:
            filled = self.fill(name)
            # ``$uri/`` is the directory $uri, to which a redirect then adds the slash.
            if wants_folder := name.endswith("/"):
                filled = filled[:-1]
            path = self.path_of(filled)
            if self.site.files.exists(path) and self.site.files.is_dir(path) == wants_folder:
                self.uri = filled
                return None
        if last.startswith("="):
            return self.fail(int(last[1:]))
        if last.startswith("@"):
            return self._named(last)
        uri, _, args_text = self.fill(last).partition("?")
        return self.redirect_inside(uri, args_text)

    def _named(self, name: str) -> Outcome:
        if not self._may_change_name(name):
            return self.fail(500)
        location = self.server.locations.named.get(name[1:])
        if location is None:
            self.log_error(f'could not find named location "{name}"')
            return self.fail(500)
        self.internal = True
        self.location = self.scope = location
        return self._rewritten() or self._in_location()

    def _may_change_name(self, name: str) -> bool:
        unchanged = self.unchanged
        allowed = self._may_change("redirect to named location", name)
        self.unchanged = unchanged
        return allowed

    def redirect_inside(self, uri: str, args: str = "") -> Outcome:
        """Start again with another path, which the client does not see."""
        self.uri, self.args = uri, args
        if not self._may_change():
            return self.fail(500)
        self.internal = True
        return self._from_server()

    def handler(self, name: str) -> tuple[Directive | None, Scope]:
        """Find a directive and its scope, searching from an ``if`` block up to its location."""
        scope = self.scope
        while name not in scope.own and not isinstance(scope, Location) and scope.parent:
            scope = scope.parent
        return (scope.own[name][0] if name in scope.own else None), scope

    def _content(self) -> Outcome:
        if self.site.content is not None:
            return self.site.content(self)
        proxy, scope = self.handler("proxy_pass")
        if proxy is not None:
            return forward(self, proxy, scope)
        if self.handler("stub_status")[0] is not None:
            return self.response(200, self.site.counters().encode(), kind="text/plain")
        if self.method not in ("GET", "HEAD", "POST"):
            return self.fail(405)
        if self.uri.endswith("/"):
            return self._directory()
        files, path = self.site.files, self.path_of(self.uri)
        if not files.exists(path):
            if is_denied(files, path, 0):
                return forbidden(self, path)
            if self.scope.is_on("log_not_found", default=True):
                self.log_error(f'open() "{path}" failed ({why_missing(files, path)})')
            return self.fail(404)
        if files.is_dir(path):
            query = f"?{self.args}" if self.args else ""
            return self.redirected(301, escaped(self.uri) + "/" + query)
        return self.fail(405) if self.method == "POST" else file_response(self, path)

    def _directory(self) -> Outcome:
        files, path = self.site.files, self.path_of(self.uri)
        names = [name for each in self.scope.all("index") for name in each.args] or ["index.html"]
        for name in map(self.fill, names):
            if name.startswith("/"):
                return self.redirect_inside(name, self.args)
            if files.exists(path + name) and not files.is_dir(path + name):
                return self.redirect_inside(self.uri + name, self.args)
        is_listed = self.scope.is_on("autoindex", default=False)
        wanted = READ | EXECUTE if is_listed else EXECUTE
        if is_denied(files, path, wanted if files.is_dir(path) else 0):
            return forbidden(self, path)
        if not files.is_dir(path):
            reason = why_missing(files, path + names[0])
            self.log_error(f'"{path}{names[0]}" is not found ({reason})')
            return self.fail(404)
        if is_listed and self.method != "POST":
            page = listing(files, path, self.uri, self.scope)
            return self.response(200, page, kind="text/html", in_chunks=True)
        self.log_error(f'directory index of "{path}" is forbidden')
        return self.fail(403)

    # -- answers -------------------------------------------------------------------------------

    def returned(self, status: int, text: str | None) -> Outcome:
        """The answer of ``return``."""
        if text is None:
            if status >= 400:
                return self.fail(status)
            text = ""
        filled = self.fill(text)
        if status in (301, 302, 303, 307, 308):
            return self.redirected(status, filled)
        body = filled.encode("utf-8", "surrogateescape")
        return self.response(status, body, kind=content_type(self.scope, self.uri))

    def redirected(self, status: int, target: str) -> Outcome:
        """The answer that sends the client to another address."""
        return self.fail(status, location=target)

    def fail(self, status: int, *, location: str = "", headers: Headers = ()) -> Outcome:
        """The response for a status: the ``error_page`` target, else nginx's own page."""
        recursive = self.scope.is_on("recursive_error_pages", default=False)
        if status != NO_ANSWER and self._changes >= 0 and not (
            self._on_error_page and not recursive
        ):  # fmt: skip
            for directive in self.scope.all("error_page"):
                if str(status) in directive.args[:-1]:
                    self._on_error_page = True
                    return self._error_page(status, directive)
        # The page of an error that happens on the way to an error page has its own status.
        self.error_status = 0
        return self._page(status, location, headers)

    def _error_page(self, status: int, directive: Directive) -> Outcome:
        *codes, text = directive.args
        change = codes[-1][1:] if codes[-1].startswith("=") else str(status)
        self.error_status = int(change or 0)
        target = self.fill(text)
        if target.startswith("/"):
            self.method = self.method if self.method == "HEAD" else "GET"
            uri, _, args = target.partition("?")
            return self.redirect_inside(uri, args)
        if target.startswith("@"):
            return self._named(target)
        moved = self.error_status if self.error_status in (301, 302, 303, 307, 308) else 302
        self.error_status = 0
        return self._page(moved, target, ())

    def _page(self, status: int, location: str, headers: Headers) -> Response:
        body = b""
        if status in TITLES:
            tokens = self.scope.word("server_tokens", "on") != "off"
            body = error_body(status, self.site.version, tokens=tokens)
        return self.response(
            status, body, kind="text/html" if body else "", location=location, headers=headers,
            error=True,
        )  # fmt: skip

    def response(
        self,
        status: int,
        body: bytes | FilePart | None,
        *,
        kind: str = "",
        modified: str = "",
        location: str = "",
        headers: Headers = (),
        tail: Headers = (),
        reason: str = "",
        length: int | None = None,
        in_chunks: bool = False,
        error: bool = False,
    ) -> Response:
        """The answer with all its headers; ``length`` is that of a body that is still to come.

        ``headers`` come before those of ``add_header``, ``tail`` after them.
        """
        if self.error_status:
            status, reason = self.error_status, ""
        self.status = status
        if isinstance(body, FilePart):
            length = body.end - body.begin
        elif body is not None and not in_chunks:
            length = len(body)
        if status not in (200, 206, 304):
            modified = ""
        if without_body := status in (204, 304):
            kind, length, body = "", None, b""
        keep_alive = self.request.keep_alive and not (error and status in _LAST)
        unknown = length is None and not without_body
        if unknown and self.request.protocol == "HTTP/1.0":
            keep_alive = False
        sent = ordered_headers(
            self,
            kind=kind if error else with_charset(self.scope, kind),
            length=length,
            chunked=unknown
            and self.request.protocol != "HTTP/1.0"
            and self.request.method != "HEAD",
            modified=modified,
            location=location,
            keep_alive=keep_alive,
            headers=headers,
            tail=tail,
        )
        if self.filter_headers is not None:
            sent = self.filter_headers(sent)
        self.sent_headers = sent
        reason = reason or _REASONS.get(status) or TITLES.get(status, "")
        return Response(status, reason, sent, body, keep_alive)

    # -- logs ----------------------------------------------------------------------------------

    def log_error(self, what: str, *, level: str = "error", upstream: str = "") -> None:
        """Keep a line for the error log."""
        request = self.request
        line = f"{request.method} {request.target} {request.protocol}"
        host = request.header("Host")
        self.errors.append(
            f"{error_time(self.now_s)} [{level}] 7#7: *{request.connection} {what}, "
            f'client: {request.client[0]}, server: {self.server.name}, request: "{line}"'
            + (f', upstream: "{upstream}"' if upstream else "")
            + (f', host: "{host}"' if host else "")
        )
