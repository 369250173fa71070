"""A parsed configuration: addresses, virtual hosts, and the settings of each section."""

from __future__ import annotations

import fnmatch
import posixpath
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import unbracketed, without_port
from podwire.emulator.userland.images.httpd.core import access
from podwire.emulator.userland.images.httpd.core.directives import DIRECTIVES, MISSING, MODULES
from podwire.emulator.userland.images.httpd.core.syntax import ConfigError, Directive, parse

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.base.patterns import Compiler
    from podwire.emulator.userland.program_io import Files

ROOT: Final = "/usr/local/apache2"
# Files that include each other; the real server stops at 128 as well.
MAX_DEPTH: Final = 128
_PLACES: Final = {"directory": "d", "files": "f", "location": "l"}
_ONLY_IN_SERVERS: Final = frozenset(
    [
        "documentroot",
        "servername",
        "serveralias",
        "serveradmin",
        "errorlog",
        "customlog",
        "listen",
        "loglevel",
    ]
)
_OPTIONS: Final = frozenset(
    [
        "all",
        "execcgi",
        "followsymlinks",
        "includes",
        "includesnoexec",
        "indexes",
        "multiviews",
        "none",
        "symlinksifownermatch",
    ]
)
_HEADER_ACTIONS: Final = frozenset(
    ["add", "append", "echo", "edit", "edit*", "merge", "note", "set", "setifempty", "unset"]
)


class Setting(NamedTuple):
    """A directive of a server or a section; the name is in lower case."""

    name: str
    args: tuple[str, ...]


class Section(NamedTuple):
    """Settings for a directory, files of a name, or a part of the URLs.

    A ``<Proxy>`` section has only ``rules``.  ``<Files>`` can be ``within`` a directory's section.
    """

    kind: str
    pattern: str
    is_regex: bool
    settings: tuple[Setting, ...]
    rules: tuple[access.Rule, ...]
    within: Section | None = None

    def matches(self, text: str, compiler: Compiler) -> bool:
        """Return whether the section applies to a path, a file's name or a URL's path."""
        if self.is_regex:
            return compiler(self.pattern, re.NOFLAG).search(text) is not None
        if any(each in self.pattern for each in "*?["):
            if self.kind == "directory":  # it also applies to all that is below
                text = "/".join(text.split("/")[: self.pattern.rstrip("/").count("/") + 1])
                return fnmatch.fnmatchcase(text, self.pattern.rstrip("/"))
            return fnmatch.fnmatchcase(text, self.pattern)
        if self.kind == "files":
            return text == self.pattern
        inside = f"{self.pattern.rstrip('/')}/"
        return text == self.pattern or f"{text}/".startswith(inside)


@dataclass(slots=True)
class Server:
    """The main server, or a virtual host, which also has the main server's settings."""

    addresses: tuple[str, ...] = ()
    settings: list[Setting] = field(default_factory=list)
    sections: list[Section] = field(default_factory=list)

    def last(self, name: str, default: str = "") -> str:
        """The first argument of the last directive with this name."""
        return last(self.settings, name, (default,))[0]

    @property
    def names(self) -> tuple[str, ...]:
        """The hosts that it answers for."""
        found = [each.args for each in self.settings if each.name in ("servername", "serveralias")]
        return tuple(without_port(name).lower() for args in found for name in args)


@dataclass(slots=True)
class Config:
    """The whole configuration."""

    compiler: Compiler
    root: str = ROOT
    listens: list[tuple[str, int]] = field(default_factory=list)
    main: Server = field(default_factory=Server)
    hosts: list[Server] = field(default_factory=list)

    def path(self, name: str) -> str:
        """A file's path, which may be relative to ServerRoot."""
        return posixpath.join(self.root, name)


def last(settings: Iterable[Setting], name: str, default: tuple[str, ...] = ()) -> tuple[str, ...]:
    """The arguments of the last directive with this name."""
    found = default
    for setting in settings:
        if setting.name == name:
            found = setting.args
    return found


def load(files: Files, path: str, compiler: Compiler) -> Config:
    """Read a configuration; raises ConfigError with the server's own lines."""
    return _Loader(files, compiler).load(path)


class _Loader:
    def __init__(self, files: Files, compiler: Compiler) -> None:
        self._files = files
        self._config = Config(compiler)
        self._modules = {"core"}
        self._defined: dict[str, str] = {}

    def load(self, path: str) -> Config:
        try:
            text = self._files.read(path).decode("utf-8", "surrogateescape")
        except OSError:
            raise ConfigError(
                f"httpd: Could not open configuration file {path}: No such file or directory"
            ) from None
        found = list(self._expand(parse(text, path), 0))
        if "mpm" not in self._modules:
            raise ConfigError("AH00534: httpd: Configuration error: No MPM loaded.")
        for directive in found:
            self._top(directive)
        if not self._config.listens:
            raise ConfigError(
                "no listening sockets available, shutting down\nAH00015: Unable to open logs"
            )
        for host in self._config.hosts:
            host.settings[:0] = [
                each
                for each in self._config.main.settings
                if each.name not in ("serveralias", "customlog")
                or (
                    each.name == "customlog"
                    and not any(own.name == "customlog" for own in host.settings)
                )
            ]
            host.sections[:0] = self._config.main.sections
        return self._config

    # -- while the files are read ----------------------------------------------------------------

    def _expand(self, directives: Iterable[Directive], depth: int) -> Iterator[Directive]:
        """Apply the parse-time directives: includes, conditions, modules, variables."""
        for directive in directives:
            each = directive._replace(args=tuple(map(self._filled, directive.args)))
            name = each.name.lower()
            if name == "loadmodule":
                self._load_module(each)
            elif name in ("include", "includeoptional"):
                yield from self._include(each, depth)
            elif name in ("ifmodule", "ifdefine", "ifversion"):
                if self._holds(each, name):
                    yield from self._expand(each.block or (), depth)
            elif name == "define" and each.args:
                self._defined[each.args[0]] = each.args[1] if len(each.args) > 1 else ""
            elif name == "serverroot" and each.args:
                self._config.root = each.args[0].rstrip("/")
            elif each.block is not None:
                yield each._replace(block=tuple(self._expand(each.block, depth)))
            else:
                yield each

    def _filled(self, text: str) -> str:
        return re.sub(r"\$\{(\w+)\}", lambda each: self._defined.get(each[1], each[0]), text)

    def _load_module(self, each: Directive) -> None:
        if len(each.args) != 2:
            raise each.plain_error(
                "LoadModule takes two arguments, a module name and the name of a shared object "
                "file to load it from"
            )
        name = posixpath.basename(each.args[1]).removeprefix("mod_").removesuffix(".so")
        if name not in MODULES:
            path = self._config.path(each.args[1])
            raise each.plain_error(
                f"Cannot load {each.args[1]} into server: {path}: cannot open shared object file: "
                "No such file or directory"
            )
        self._modules |= {name, "mpm"} if name.startswith("mpm_") else {name}

    def _include(self, each: Directive, depth: int) -> Iterator[Directive]:
        path = self._config.path(each.args[0] if each.args else "")
        directory, pattern = posixpath.split(path)
        names = [path]
        if any(letter in pattern for letter in "*?["):
            there = self._files.listdir(directory) if self._files.is_dir(directory) else []
            names = [f"{directory}/{name}" for name in sorted(fnmatch.filter(there, pattern))]
        elif self._files.is_dir(path):
            names = [f"{path}/{name}" for name in sorted(self._files.listdir(path))]
        for name in names:
            if depth >= MAX_DEPTH:
                raise each.plain_error(f"Exceeded maximum include depth of {MAX_DEPTH}")
            if self._files.exists(name):
                text = self._files.read(name).decode("utf-8", "surrogateescape")
                yield from self._expand(parse(text, name), depth + 1)
            elif each.name.lower() == "include":
                raise each.plain_error(
                    f"Could not open configuration file {name}: No such file or directory"
                )

    def _holds(self, each: Directive, name: str) -> bool:
        wanted = each.args[0] if each.args else ""
        negated = wanted.startswith("!")
        wanted = wanted.lstrip("!")
        if name == "ifdefine":
            found = wanted in self._defined or wanted == "FOREGROUND"
        elif name == "ifmodule":
            plain = wanted.removeprefix("mod_").removesuffix(".c").removesuffix("_module")
            found = plain in self._modules
        else:
            found = True  # <IfVersion> is assumed to ask for 2.4
        return found != negated

    # -- when all files are read -----------------------------------------------------------------

    def _top(self, each: Directive) -> None:
        name = each.name.lower()
        if name == "virtualhost":
            if not each.args:
                raise each.error("<VirtualHost> directive requires additional arguments")
            host = Server(addresses=each.args)
            for inner in each.block or ():
                self._in_server(inner, host)
            self._config.hosts.append(host)
        elif name == "listen":
            self._check(each)
            self._listen(each)
        else:
            self._in_server(each, self._config.main)

    def _in_server(self, each: Directive, server: Server) -> None:
        self._check(each)
        name = each.name.lower()
        plain = name.removesuffix("match")
        if plain in _PLACES and each.block is not None:
            server.sections += self._sections(each, None)
        elif name == "proxy" and each.block is not None:
            section, *_ = self._sections(each, None)
            server.sections.append(section._replace(settings=()))
            server.settings += section.settings
        elif name in access.NAMES:
            raise each.error(f"{each.name} not allowed here")
        elif each.block is not None:
            for inner in each.block:
                self._in_server(inner, server)
        else:
            server.settings.append(self._setting(each))

    def _sections(self, each: Directive, within: Section | None) -> Iterator[Section]:
        """Yield a section, and then the ``<Files>`` sections inside it."""
        kind = each.name.lower().removesuffix("match")
        is_regex = each.name.lower() != kind or each.args[:1] == ("~",)
        pattern = each.args[-1] if each.args else ""
        if is_regex:
            try:
                re.compile(pattern)
            except re.error:
                raise each.error("Regex could not be compiled") from None
        block = each.block or ()
        nested = [inner for inner in block if inner.name.lower() in ("files", "filesmatch")]
        own = [inner for inner in block if inner not in nested]
        settings = tuple(self._in_section(own, each.name))
        section = Section(kind, pattern, is_regex, settings, access.parse_rules(own), within)
        yield section
        for inner in nested:
            yield from self._sections(inner, section)

    def _in_section(self, block: Iterable[Directive], place: str) -> Iterator[Setting]:
        for each in block:
            self._check(each)
            if each.name.lower().removesuffix("match") in _PLACES:
                raise each.error(f"<{each.name} not allowed in <{place}> context")
            if each.block is not None:
                yield from self._in_section(each.block, place)
                continue
            if each.name.lower() in _ONLY_IN_SERVERS:
                raise each.error(f"{each.name} not allowed in <{place}> context")
            yield self._setting(each)

    def _check(self, each: Directive) -> None:
        known = DIRECTIVES.get(each.name.lower())
        if known is None or known[1] not in self._modules:
            shown = f"<{each.name}" if each.block is not None else each.name
            raise each.error(
                f"Invalid command '{shown}', perhaps misspelled or defined by a module not "
                "included in the server configuration"
            )
        if each.name.lower() in MISSING and each.args[:1] not in (("off",), ("Off",)):
            raise each.error(f"{known[0]}: Podwire's httpd does not emulate mod_{known[1]}")

    def _listen(self, each: Directive) -> None:
        if not 1 <= len(each.args) <= 2:
            raise each.error("Listen requires 1 or 2 arguments.")
        host, _, port = each.args[0].rpartition(":")
        if not (port.isascii() and port.isdigit()):
            raise each.error("Port must be specified")
        if len(port) > 5 or not 0 < int(port) < 65536:
            raise each.error("Invalid address or port")
        host = "::" if host in ("", "*") else unbracketed(host)
        self._config.listens.append((host, int(port)))

    def _setting(self, each: Directive) -> Setting:
        """Validate a directive's arguments and return its setting; raises ConfigError."""
        name, args = each.name.lower(), each.args
        match name:
            case "servername" if len(args) != 1:
                raise each.error(
                    "ServerName takes one argument, The hostname and port of the server"
                )
            case "documentroot" | "serveradmin" | "errorlog" if len(args) != 1:
                raise each.error(f"{each.name} takes one argument")
            case "documentroot":
                path = self._config.path(args[0])
                if not self._files.is_dir(path):
                    raise each.error(
                        f"DocumentRoot '{args[0]}' is not a directory, or is not readable"
                    )
                args = (path,)
            case "options":
                self._check_options(each)
            case "require":
                if args[:1] == ("all",) and args[1:] not in (("granted",), ("denied",)):
                    raise each.error("Argument for 'Require all' must be 'granted' or 'denied'")
            case "alias" | "scriptalias" | "aliasmatch" if len(args) != 2:
                raise each.error(f"{each.name} must have two arguments when used globally")
            case "redirect" if len(args) < 2:
                raise each.error("URL to redirect to is missing")
            case "errordocument":
                if len(args) < 2 or not re.fullmatch("[1-5][0-9][0-9]", args[0]):
                    code = args[0] if args else ""
                    raise each.error(f"Unsupported HTTP response code {code}")
            case "header":
                rest = args[1:] if args[:1] in (("always",), ("onsuccess",)) else args
                if len(rest) < 2:
                    raise each.error("Header requires three arguments")
                if rest[0].lower() not in _HEADER_ACTIONS:
                    raise each.error(
                        "first argument must be 'add', 'set', 'setifempty', 'append', 'merge', "
                        "'unset', 'echo', 'note', 'edit', or 'edit*'."
                    )
            case "limitrequestbody" | "limitrequestfields" if args == ("0",):
                pass  # unlimited
            case _ if name.startswith("limitrequest"):
                raise each.error(
                    f"{each.name}: Podwire's httpd does not emulate this limit; remove it to "
                    "serve without it"
                )
            case "keepalive" if not args or args[0].lower() not in ("on", "off"):
                raise each.error("KeepAlive must be On or Off")
            case "proxypass" if len(args) < 2:
                raise each.error(
                    "ProxyPass|ProxyPassMatch needs a path when not defined in a location"
                )
        return Setting(name, args)

    def _check_options(self, each: Directive) -> None:
        signed = [word[:1] in ("+", "-") for word in each.args]
        for word in each.args:
            if word.lstrip("+-").lower() not in _OPTIONS:
                raise each.error(f"Illegal option {word.lstrip('+-')}")
        if any(signed) and not all(signed):
            raise each.error("Either all Options must start with + or -, or no Option may.")
