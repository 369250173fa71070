"""``hosts``: names from a file like /etc/hosts, or from the Corefile itself."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import dns.rcode

from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.userland.dns.core.cluster import canonical, is_address
from podwire.emulator.userland.dns.core.message import Record, Reply, address_of_reverse, fqdn
from podwire.emulator.userland.dns.core.plugin import Fallthrough, matching_zone
from podwire.emulator.userland.dns.core.rdata import AAAA, PTR, A, address, rdata

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

DEFAULT_TTL: Final = 3600
DEFAULT_RELOAD_S: Final = 5.0


class Hosts:
    """A table of names and addresses."""

    def __init__(self, setup: Setup) -> None:
        args = setup.directive.args
        self._zones = tuple(map(fqdn, args[1:])) or setup.zones
        self._fall = Fallthrough()
        self._ttl = DEFAULT_TTL
        self._reload_s = DEFAULT_RELOAD_S
        self._reverse = True
        self._inline: list[str] = []
        for line in setup.directive.block:
            name, *rest = (word.text for word in line.words)
            match name, rest:
                case "fallthrough", _:
                    self._fall = Fallthrough(tuple(map(fqdn, rest)) or (".",))
                case "ttl", [number] if number.isdigit() and int(number) > 0:
                    self._ttl = int(number)
                case "no_reverse", []:
                    self._reverse = False
                case "reload", [text]:
                    interval = parse_duration_s(text)
                    if interval is None or interval < 0:
                        raise line.error(f"plugin/hosts: invalid duration for reload '{text}'")
                    self._reload_s = interval
                case _ if is_address(name):
                    self._inline.append(" ".join((name, *rest)))
                case _:
                    raise line.error(f"plugin/hosts: unknown property '{name}'")
        self._path = args[0] if args else "/etc/hosts"
        self._read = setup.read
        self._read_at = setup.now()
        content = self._file()
        if content is None and args:
            setup.log(f"[WARNING] plugin/hosts: File does not exist: {self._path}")
        self._load(content or "")

    def _file(self) -> str | None:
        try:
            return self._read(self._path)
        except OSError:
            return None

    def _reload(self, now: float) -> None:
        """Load the file again if it is due and has changed; a missing file keeps its names."""
        if self._reload_s and abs(now - self._read_at) >= self._reload_s:
            self._read_at = now
            if (text := self._file()) is not None and text != self._text:
                self._load(text)

    def _load(self, content: str) -> None:
        self._text: str = content
        self._addresses: dict[str, list[str]] = {}
        self._names: dict[str, list[str]] = {}
        # The Corefile's entries take precedence.
        for text in (*self._inline, *content.splitlines()):
            ip, *names = text.partition("#")[0].split() or [""]
            if not is_address(ip):
                continue
            ip = canonical(ip.partition("%")[0])
            for name in names:
                self._addresses.setdefault(fqdn(name), []).append(ip)
            if self._reverse and names:
                self._names.setdefault(ip, []).append(fqdn(names[0]))

    def handle(self, request: Request, after: Next) -> Handling:
        if not matching_zone(request.name, self._zones) and request.type != PTR:
            return (yield from after(request))
        self._reload(request.now)
        answer: list[Record] = []
        known = request.name in self._addresses
        if request.type == PTR:
            names = self._names.get(address_of_reverse(request.name), ())
            answer = [Record(request.qname, self._ttl, rdata(PTR, name)) for name in names]
            if not answer:
                return (yield from after(request))
        elif request.type in (A, AAAA):
            answer = [
                Record(request.qname, self._ttl, address(ip))
                for ip in self._addresses.get(request.name, ())
                if (":" in ip) == (request.type == AAAA)
            ]
        if answer or known:
            return Reply(answer=answer, authoritative=True)
        if self._fall.passes(request.name):
            return (yield from after(request))
        # Without a SOA there is no proper NXDOMAIN.
        return Reply(rcode=dns.rcode.SERVFAIL)
