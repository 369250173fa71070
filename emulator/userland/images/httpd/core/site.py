"""Computes the response to a request: a page, a file, or a proxied response."""

from __future__ import annotations

import email.utils
import posixpath
import re
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote, urlsplit

from podwire.emulator.base.http_head import join_head, to_bytes
from podwire.emulator.base.http_urls import authority_of, has_scheme, split_url
from podwire.emulator.net.addr import without_port
from podwire.emulator.userland.images.httpd.core.access import is_granted
from podwire.emulator.userland.images.httpd.core.config import Setting, last
from podwire.emulator.userland.images.httpd.core.pages import REASONS, error_page, listing
from podwire.emulator.userland.permissions import READ
from podwire.emulator.userland.workloads.web_site import byte_range, path_of, type_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.userland.images.httpd.core.config import Config, Section, Server
    from podwire.emulator.userland.program_io import Files

_METHODS: Final = frozenset(
    ("GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH", "PROPFIND")
)
_READING: Final = ("GET", "HEAD", "POST")
ALLOW: Final = "OPTIONS,HEAD,GET,POST,TRACE"
_PAGE_TYPE: Final = "text/html; charset=iso-8859-1"
_REDIRECTIONS: Final = {"temp": 302, "permanent": 301, "seeother": 303, "gone": 410}


class RequestInfo(NamedTuple):
    """A request; the names of headers are in lower case."""

    method: str
    target: str
    headers: Mapping[str, str]
    client: str
    port: int


class FilePart(NamedTuple):
    """The bytes of a file from ``begin`` up to ``end``."""

    path: str
    begin: int
    end: int


class Forward(NamedTuple):
    """A request to proxy; ``reverse`` has the URL and the path of each ``ProxyPassReverse``."""

    host: str
    port: int
    target: str
    preserve_host: bool
    reverse: tuple[tuple[str, str], ...]


@dataclass(slots=True)
class SiteResponse:
    """A response without date, server and connection.

    ``errors`` are pairs of "module:level" and a message, for the error log.  ``settings`` are those
    that apply to the request.  ``uri`` is the path of a directory's index, for the access log.
    """

    status: int
    headers: list[tuple[str, str]]
    body: bytes | FilePart = b""
    errors: list[tuple[str, str]] = field(default_factory=list)
    settings: tuple[Setting, ...] = ()
    uri: str = ""

    @property
    def reason(self) -> str:
        return REASONS.get(self.status, "Unknown")

    @property
    def size(self) -> int:
        body = self.body
        return len(body) if isinstance(body, bytes) else body.end - body.begin


class HttpdSite:
    """Responds according to a configuration; ``version`` is the server's."""

    def __init__(self, config: Config, files: Files, version: tuple[int, ...]) -> None:
        self._config = config
        self._files = files
        self._version = version

    def server(self, info: RequestInfo) -> Server:
        """The virtual host for a request: by port and name, else the first one there."""
        host = without_port(authority_of(info.target) or info.headers.get("host", "")).lower()
        there = [
            each
            for each in self._config.hosts
            if any(_is_for(address, info.port) for address in each.addresses)
        ]
        named = [each for each in there if any(_is_named(name, host) for name in each.names)]
        return next(iter([*named, *there]), self._config.main)

    def respond(self, info: RequestInfo) -> SiteResponse | Forward:
        """The answer, with the headers and error documents that the configuration adds."""
        server = self.server(info)
        found = self._respond(info, server)
        if isinstance(found, Forward):
            return found
        return self._finished(found, info, server)

    def failure(self, status: int, info: RequestInfo, *errors: tuple[str, str]) -> SiteResponse:
        """The answer when another server, or the request itself, is at fault."""
        server = self.server(info)
        found = self._error(status, info)
        found.errors += errors
        found.settings = tuple(server.settings)
        return self._finished(found, info, server)

    # -- the steps of a request ------------------------------------------------------------------

    def _respond(self, info: RequestInfo, server: Server) -> SiteResponse | Forward:
        if info.method not in _METHODS:
            line = f"AH00135: Invalid method in request {info.method} {info.target} HTTP/1.1"
            return self._error(501, info, ("core:error", line))
        if info.method == "TRACE":
            lines = [f"TRACE {info.target} HTTP/1.1"]
            lines += [f"{name.title()}: {value}" for name, value in info.headers.items()]
            echo = join_head(lines)
            return SiteResponse(200, _described(echo, "message/http"), echo)
        path = path_of(info.target)
        if path is None:
            return self._error(
                400, info, ("core:error", f"AH10244: invalid URI path ({info.target})")
            )
        if "%2f" in info.target.partition("?")[0].lower():
            return self._error(404, info)
        for setting in server.settings:
            if setting.name == "proxypass" and (to := _mapped(path, setting.args)) is not None:
                if setting.args[1] == "!":
                    break
                sections = self._sections(server, proxy=to, location=path)
                return self._rejection(info, sections, f"proxy:{to}") or _forward(to, info, server)
        if redirected := self._redirect(path, info, server.settings):
            return redirected
        target = self._translate(path, server)
        sections = self._sections_of_file(server, path, target)
        settings = (*server.settings, *(one for each in sections for one in each.settings))
        rejection = self._rejection(info, sections, target)
        if rejection := rejection or self._unread_overrides(info, server, target, settings):
            rejection.settings = settings
            return rejection
        if redirected := self._redirect(path, info, settings[len(server.settings) :]):
            return redirected
        return self._from_files(info, path, target, settings)

    def _translate(self, path: str, server: Server) -> str:
        """The file of a URL's path."""
        for name, args in server.settings:
            if name in ("alias", "scriptalias") and (to := _mapped(path, args)) is not None:
                return to
            if name == "aliasmatch" and (
                match := self._config.compiler(args[0], re.NOFLAG).search(path)
            ):
                return match.expand(re.sub(r"\$(\d)", r"\\\1", args[1]))
        root = server.last("documentroot", self._config.path("htdocs"))
        return f"{root.rstrip('/')}{path}"

    def _sections_of_file(self, server: Server, path: str, target: str) -> list[Section]:
        plain = target.rstrip("/") or "/"
        name = posixpath.basename(plain)
        return self._sections(server, directory=plain, files=name, location=path)

    def _sections(self, server: Server, **texts: str) -> list[Section]:
        """The sections that match the text for their kind, by kind; outer directories are first."""

        def matches(section: Section | None) -> bool:
            return section is None or (
                section.kind in texts
                and section.matches(texts[section.kind], self._config.compiler)
                and matches(section.within)
            )

        found = list(filter(matches, server.sections))
        found.sort(
            key=lambda each: (
                list(texts).index(each.kind),
                each.within is not None,
                each.is_regex and each.kind == "directory",
                each.pattern.rstrip("/").count("/") if each.kind == "directory" else 0,
            )
        )
        return found

    def _rejection(
        self, info: RequestInfo, sections: list[Section], target: str
    ) -> SiteResponse | None:
        if is_granted([each.rules for each in sections], info.client, info.method):
            return None
        line = f"AH01630: client denied by server configuration: {target}"
        return self._error(403, info, ("authz_core:error", line))

    def _unread_overrides(
        self, info: RequestInfo, server: Server, target: str, settings: tuple[Setting, ...]
    ) -> SiteResponse | None:
        """Fail if the real server would read a .htaccess file, which may restrict access."""
        if not any(_allows_overrides([each]) for each in settings):
            return None
        names = last(server.settings, "accessfilename", (".htaccess",))
        for directory in map(str, (PurePosixPath(target), *PurePosixPath(target).parents)):
            sections = self._sections(server, directory=directory)
            if not _allows_overrides([one for each in sections for one in each.settings]):
                continue
            files = (posixpath.join(directory, name) for name in names)
            for file in filter(self._files.exists, files):
                line = f"{file}: not emulated by Podwire; move its directives to httpd.conf"
                return self._error(500, info, ("core:alert", line))
        return None

    def _redirect(
        self, path: str, info: RequestInfo, settings: Iterable[Setting]
    ) -> SiteResponse | None:
        for name, args in settings:
            if not name.startswith("redirect"):
                continue
            status = {"redirectpermanent": 301}.get(name, 302)
            if args[0].lower() in _REDIRECTIONS or args[0].isdigit():
                word, *args_left = args
                status = int(word) if word.isdigit() else _REDIRECTIONS[word.lower()]
                args = tuple(args_left)
            # A status such as 410 has no target.
            target = args[1] if len(args) > 1 else ""
            if name == "redirectmatch":
                match = self._config.compiler(args[0], re.NOFLAG).search(path)
                to = match and match.expand(re.sub(r"\$(\d)", r"\\\1", target))
            else:
                to = _mapped(path, (args[0], target))
            if to is None:
                continue
            if not 300 <= status < 400:
                return self._error(status, info)
            query = info.target.partition("?")[2]
            if query and "?" not in to:
                to = f"{to}?{query}"
            return self._moved(status, info, to)
        return None

    def _moved(self, status: int, info: RequestInfo, to: str) -> SiteResponse:
        if to.startswith("/"):
            to = f"http://{info.headers.get('host', 'localhost')}{to}"
        page = error_page(status, self._version, to=to)
        return SiteResponse(status, [("Location", to), *_described(page, _PAGE_TYPE)], page)

    def _from_files(
        self, info: RequestInfo, path: str, target: str, settings: tuple[Setting, ...]
    ) -> SiteResponse:
        files, plain = self._files, target.rstrip("/") or "/"
        is_dir = files.is_dir(plain)
        if is_dir and not target.endswith("/"):
            query = info.target.partition("?")[2]
            found = self._moved(301, info, quote(f"{path}/") + (f"?{query}" if query else ""))
            found.settings = settings
            return found
        if is_dir:
            names = last(settings, "directoryindex", ("index.html",))
            directory = plain.rstrip("/")
            if index := next((each for each in names if files.exists(f"{directory}/{each}")), ""):
                # Of the index's own sections, only the access rules apply.
                file = f"{directory}/{index}"
                sections = self._sections_of_file(self.server(info), f"{path}{index}", file)
                found = self._rejection(info, sections, file) or self._file(info, file, settings)
                found.uri = f"{path}{index}"
                return found
        if info.method not in _READING:
            return self._other_method(info, settings)
        if is_dir:
            if _has_indexes(settings):
                return self._list(info, path, plain, settings)
        elif files.exists(plain) and not target.endswith("/"):
            return self._file(info, plain, settings)
        fallback = last(settings, "fallbackresource", ("disabled",))[0]
        if fallback != "disabled":
            root = last(settings, "documentroot", (self._config.path("htdocs"),))[0]
            if files.exists(f"{root}{fallback}"):
                return self._file(info, f"{root}{fallback}", settings)
        if not is_dir:
            return self._error(404, info, settings=settings)
        line = (
            f"AH01276: Cannot serve directory {plain}/: No matching DirectoryIndex "
            f"({','.join(names)}) found, and server-generated directory index forbidden by "
            "Options directive"
        )
        return self._error(403, info, ("autoindex:error", line), settings=settings)

    def _other_method(self, info: RequestInfo, settings: tuple[Setting, ...]) -> SiteResponse:
        """The answer to a method that does not read files."""
        if info.method != "OPTIONS":
            return self._error(405, info, settings=settings)
        headers = [("Allow", ALLOW), ("Content-Length", "0"), ("Content-Type", "text/html")]
        return SiteResponse(200, headers, settings=settings)

    def _list(
        self, info: RequestInfo, path: str, directory: str, settings: tuple[Setting, ...]
    ) -> SiteResponse:
        names = []
        for name in sorted(self._files.listdir(directory)):
            is_dir = self._files.is_dir(posixpath.join(directory, name))
            if not name.startswith(".ht"):
                names.append(f"{name}/" if is_dir else name)
        page = listing(path, names, self._version)
        return SiteResponse(
            200, _described(page, "text/html;charset=ISO-8859-1"), page, [], settings
        )

    def _file(self, info: RequestInfo, path: str, settings: tuple[Setting, ...]) -> SiteResponse:
        if info.method not in _READING:
            return self._other_method(info, settings)
        try:
            self._files.check_access(path, READ)
        except PermissionError:
            line = f"(13)Permission denied: AH00132: file permissions deny server access: {path}"
            return self._error(403, info, ("core:error", line), settings=settings)
        size, modified = self._files.size(path), self._files.mtime(path)
        etag = f'"{size:x}-{int(modified * 1_000_000):x}"'
        date = email.utils.formatdate(modified, usegmt=True)
        headers = [("Last-Modified", date), ("ETag", etag), ("Accept-Ranges", "bytes")]
        given = info.headers
        tags = [each.strip() for each in given.get("if-none-match", "").split(",")]
        if etag in tags or "*" in tags or (tags == [""] and given.get("if-modified-since") == date):
            return SiteResponse(304, headers, b"", [], settings)
        kind = _type(path, settings)
        beyond = re.fullmatch(r"bytes=(\d{1,18})-\d*", given.get("range", ""))
        if beyond and int(beyond[1]) >= size:
            return self._error(416, info, settings=settings)
        span = byte_range(given.get("range", ""), size)
        begin, end = (0, size) if span is None else (span[0], span[1] + 1)
        headers.append(("Content-Length", str(end - begin)))
        if span is not None:
            headers.append(("Content-Range", f"bytes {begin}-{end - 1}/{size}"))
        if kind:
            headers.append(("Content-Type", kind))
        return SiteResponse(206 if span else 200, headers, FilePart(path, begin, end), [], settings)

    def _error(
        self,
        status: int,
        info: RequestInfo,
        *errors: tuple[str, str],
        settings: tuple[Setting, ...] = (),
    ) -> SiteResponse:
        page = error_page(status, self._version, method=info.method)
        headers = [("Allow", ALLOW)] if status in (405, 501) else []
        headers += _described(page, _PAGE_TYPE)
        return SiteResponse(status, headers, page, list(errors), settings)

    # -- what the configuration adds -------------------------------------------------------------

    def _finished(self, found: SiteResponse, info: RequestInfo, server: Server) -> SiteResponse:
        settings = found.settings or tuple(server.settings)
        if found.status >= 400:
            self._use_document(found, settings, server)
        for name, args in settings:
            if name == "header":
                _change(found, args)
        return found

    def _use_document(
        self, found: SiteResponse, settings: tuple[Setting, ...], server: Server
    ) -> None:
        """``ErrorDocument``: a text, a page of this server, or a place elsewhere."""
        wanted = ""
        for name, args in settings:
            if name == "errordocument" and args[0] == str(found.status):
                wanted = " ".join(args[1:])
        if not wanted or wanted == "default":
            return
        others = [each for each in found.headers if not each[0].startswith("Content-")]
        if has_scheme(wanted):
            page = error_page(302, self._version, to=wanted)
            found.status = 302
            found.headers = [("Location", wanted), *_described(page, _PAGE_TYPE)]
            found.body = page
            return
        if wanted.startswith("/"):
            path = self._translate(wanted, server)
            if not self._files.exists(path) or self._files.is_dir(path):
                return
            # The page is sent as if it had been asked for, with another status.
            own = self._file(RequestInfo("GET", wanted, {}, "", 0), path, settings)
            found.headers, found.body = [*others, *own.headers], own.body
            return
        page = to_bytes(wanted)
        found.headers, found.body = [*others, *_described(page, _PAGE_TYPE)], page


def _described(page: bytes, kind: str) -> list[tuple[str, str]]:
    return [("Content-Length", str(len(page))), ("Content-Type", kind)]


def _is_for(address: str, port: int) -> bool:
    given = address.rpartition(":")[2] if address != without_port(address) else "*"
    return given in ("*", str(port))


def _is_named(name: str, host: str) -> bool:
    return name == host or (name.startswith("*.") and host.endswith(name[1:]))


def _mapped(path: str, args: tuple[str, ...]) -> str | None:
    """Where a path below ``args[0]`` leads, or None if it is not below."""
    prefix, to = args[0], args[1]
    if path == prefix or path.startswith(prefix if prefix.endswith("/") else f"{prefix}/"):
        return f"{to}{path[len(prefix) :]}"
    return None


def _forward(to: str, info: RequestInfo, server: Server) -> Forward:
    # The path in ``to`` is decoded, so a "?" or "#" in it is no delimiter.
    _, authority, path = split_url(to)
    place = urlsplit(f"//{authority}")
    _, mark, query = info.target.partition("?")
    target = quote(to_bytes(path or "/"), safe="/%:@!$&'()*+,;=-._~") + mark + query
    reverse = tuple(
        (each.args[1], each.args[0])
        for each in server.settings
        if each.name == "proxypassreverse" and len(each.args) > 1
    )
    keeps = server.last("proxypreservehost", "off").lower() == "on"
    return Forward(place.hostname or "", place.port or 80, target, keeps, reverse)


def _allows_overrides(settings: list[Setting]) -> bool:
    return [word.lower() for word in last(settings, "allowoverride")] not in ([], ["none"])


def _has_indexes(settings: tuple[Setting, ...]) -> bool:
    has = False
    for name, args in settings:
        if name == "options":
            words = [each.lower() for each in args]
            if words and words[0][0] not in "+-":
                has = False
            for word in words:
                if word.lstrip("+-") in ("indexes", "all"):
                    has = not word.startswith("-")
    return has


def _type(path: str, settings: tuple[Setting, ...]) -> str:
    kind = type_of(path)
    if kind == "application/octet-stream" and not path.endswith(".bin"):
        kind = ""  # the server sends no type if it is unknown
    charset = ""
    for name, args in settings:
        if name == "addtype":
            endings = tuple(f".{each.lstrip('.')}" for each in args[1:])
            kind = args[0] if path.endswith(endings) else kind
        elif name == "forcetype" and args:
            kind = args[0]
        elif name == "adddefaultcharset" and args:
            charset = "" if args[0].lower() == "off" else args[0]
    charset = "iso-8859-1" if charset.lower() == "on" else charset
    if charset and kind in ("text/html", "text/plain"):
        return f"{kind}; charset={charset.lower()}"
    return kind


def _change(found: SiteResponse, args: tuple[str, ...]) -> None:
    """Apply a ``Header`` directive; errors and redirects get only those with ``always``."""
    always = args[0] == "always"
    action, name, *rest = args[1:] if args[0] in ("always", "onsuccess") else args
    if found.status >= 300 and found.status != 304 and not always:
        return
    value = rest[0] if rest else ""
    same = [each for each in found.headers if each[0].lower() == name.lower()]
    others = [each for each in found.headers if each not in same]
    match action.lower():
        case "unset":
            found.headers = others
            return
        case "setifempty" if same:
            return
        case "append" | "merge" if same:
            if action.lower() == "merge" and value in same[0][1]:
                return
            name, value = same[0][0], f"{same[0][1]}, {value}"
        case "add" | "append" | "merge" | "setifempty":
            others = found.headers
        case "echo" | "edit" | "edit*" | "note":
            return
    # As in Apache, the header precedes Content-Range and Content-Type, or with ``always`` all.
    last_ones = ("Content-Range", "Content-Type")
    at = next((i for i, each in enumerate(others) if each[0] in last_ones), len(others))
    at = 0 if always else at
    found.headers = [*others[:at], (name, value), *others[at:]]
