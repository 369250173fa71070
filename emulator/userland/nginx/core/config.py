"""The servers, locations and upstream groups that a configuration describes."""

from __future__ import annotations

import posixpath
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.nginx.core.arguments import seconds_of
from podwire.emulator.userland.nginx.core.scope import Locations, Scope
from podwire.emulator.userland.nginx.core.upstream import FAIL_TIMEOUT_S, MAX_FAILS, Peer, Upstream

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.base.patterns import Compiler, Pattern
    from podwire.emulator.userland.nginx.core.maps import Map
    from podwire.emulator.userland.nginx.core.syntax import ConfigError, Directive

ANY_ADDRESS: Final = "0.0.0.0"
COMBINED: Final = (
    '$remote_addr - $remote_user [$time_local] "$request" '
    '$status $body_bytes_sent "$http_referer" "$http_user_agent"'
)


class Listen(NamedTuple):
    """An address on which a server listens."""

    host: str
    port: int

    def __str__(self) -> str:
        return join_host_port(self.host, self.port)

    @property
    def wildcard(self) -> Listen:
        """All addresses of its family, on the same port."""
        return Listen("::" if ":" in self.host else ANY_ADDRESS, self.port)


class LogFormat(NamedTuple):
    """``log_format``; ``escape`` is how values are written: ``default``, ``json`` or ``none``."""

    text: str
    escape: str


class Name(NamedTuple):
    """A host name that must resolve when nginx starts; ``error`` is nginx's message if not."""

    host: str
    error: ConfigError


class Server(Scope):
    """A ``server`` block."""

    __slots__ = ("default_for", "listens", "locations", "names", "patterns", "secure")

    def __init__(self, directive: Directive, parent: Scope) -> None:
        super().__init__(directive.block or (), parent)
        self.locations = Locations()
        self.listens: dict[Listen, None] = {}
        self.default_for: dict[Listen, Directive] = {}
        # Those of ``listens`` that speak TLS.
        self.secure: dict[Listen, Directive] = {}
        self.names: list[str] = []
        self.patterns: dict[str, Pattern] = {}

    @property
    def name(self) -> str:
        """$server_name: the first name."""
        return self.names[0] if self.names else ""


@dataclass(slots=True)
class Config:
    """A whole configuration; ``names`` must be resolved before it is used."""

    prefix: str
    main: Scope
    http: Scope
    texts: Mapping[str, str]
    compiler: Compiler
    servers: list[Server] = field(default_factory=list)
    listens: dict[Listen, list[Server]] = field(default_factory=dict)
    # The IPv6 addresses with ipv6only=off.
    dual_stack: set[Listen] = field(default_factory=set)
    groups: dict[str, Directive] = field(default_factory=dict)
    # Groups of one server each, that ``proxy_pass http://host`` makes.
    single: dict[str, Name] = field(default_factory=dict)
    names: list[Name] = field(default_factory=list)
    maps: dict[str, Map] = field(default_factory=dict)
    # The files of all logs; their directories must exist.
    logs: dict[str, None] = field(default_factory=dict)
    formats: dict[str, LogFormat] = field(
        default_factory=lambda: {"combined": LogFormat(COMBINED, "default")}
    )

    def path(self, name: str) -> str:
        """The absolute path of a file that the configuration names."""
        return posixpath.join(self.prefix, name)

    @property
    def sockets(self) -> list[Listen]:
        """The addresses to bind; a wildcard socket also serves single addresses on its port."""
        listens = self.listens
        return [each for each in listens if each == each.wildcard or each.wildcard not in listens]

    @property
    def secure(self) -> dict[Listen, None]:
        """The addresses that speak TLS: one server's word is enough."""
        return {listen: None for server in self.servers for listen in server.secure}

    def upstreams(self, addresses: Mapping[str, Sequence[str]]) -> dict[str, Upstream]:
        """The upstream groups by name, with the addresses of all ``names``."""
        found = {
            name: Upstream(
                name,
                [peer for each in block.block or () for peer in _peers(each, addresses)],
                next((e.name for e in block.block or () if e.name in _METHODS), ""),
            )
            for name, block in self.groups.items()
        }
        for key, name in self.single.items():
            port = int(key.rpartition(":")[2])
            found[key] = Upstream(key, [Peer(each, port) for each in addresses[name.host]])
        return found


_METHODS: Final = ("ip_hash", "least_conn")


def host_and_port(text: str, default: int = 80) -> tuple[str, int]:
    """``web:8080`` → web, 8080; raises UsageError with nginx's words."""
    host, colon, port = text.rpartition(":") if not text.endswith("]") else (text, "", "")
    if not colon:
        host, port = text, str(default)
    if not host:
        raise UsageError("no host")
    if not re.fullmatch(r"[0-9]{1,5}", port) or not 0 < int(port) < 65536:
        raise UsageError("invalid port")
    return host, int(port)


def options_of(directive: Directive) -> Iterator[tuple[str, str]]:
    """The parameters ``name=value`` after the first argument."""
    for word in directive.args[1:]:
        name, _, value = word.partition("=")
        yield name, value


def _peers(server: Directive, addresses: Mapping[str, Sequence[str]]) -> list[Peer]:
    if server.name != "server":
        return []
    host, port = host_and_port(server.args[0])
    options = dict(options_of(server))
    return [
        Peer(
            address,
            port,
            weight=int(options.get("weight", 1)),
            max_fails=int(options.get("max_fails", MAX_FAILS)),
            fail_timeout_s=seconds_of(options.get("fail_timeout", f"{FAIL_TIMEOUT_S:.0f}")),
            max_conns=int(options.get("max_conns", 0)),
            backup="backup" in options,
            down="down" in options,
        )
        for address in addresses[host]
    ]
