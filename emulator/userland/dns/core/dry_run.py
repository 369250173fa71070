"""Computes what a server would answer, and which plugin does, without affecting the server.

The resolver's own code queries a second set of plugins.  Upstream servers are not contacted: they
are assumed not to know the name.  A query that is forwarded to cluster DNS itself loops, and fails.
``unanswered`` assumes instead that they do not respond.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, NamedTuple

import dns.rcode

from podwire.emulator.userland.dns.core.lookup import LookupFailedError, addresses
from podwire.emulator.userland.dns.core.message import Client, Reply, fqdn
from podwire.emulator.userland.dns.core.plugin import chain, matching_zone
from podwire.emulator.userland.dns.core.plugins.bind import ANY_ADDRESS
from podwire.emulator.userland.dns.core.plugins.cache import Cache
from podwire.emulator.userland.dns.core.plugins.rewrite import Rewrite
from podwire.emulator.userland.dns.core.rdata import AAAA, CNAME, A
from podwire.emulator.userland.dns.core.server import build_server

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.userland.dns.core.checks import Check
    from podwire.emulator.userland.dns.core.corefile import Directive, Line, ServerBlock
    from podwire.emulator.userland.dns.core.message import Exchange, Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Plugin
    from podwire.emulator.userland.dns.core.server import DnsServer, Environment, Port

CLIENT: Final = Client("127.0.0.1", 0, "udp")
DNS_PORT: Final = 53
# How often a server may forward a query to itself; the plugin ``loop`` needs three arrivals.
MAX_HOPS: Final = 3
_WITHOUT_EFFECT: Final = ("errors", "log", "loadbalance", "cache")


@dataclass(slots=True)
class Trail:
    """One query, its reply, and the directives that decided it."""

    request: Request
    reply: Reply = field(default_factory=Reply)
    # The directive of the plugin that replied, and the ``rewrite`` rule that applied before.
    answerer: Directive | None = None
    rewrite: Directive | None = None
    # The query's name after that rule; "" if the name is unchanged.
    rewritten: str = ""
    # The zone of the server block, and the server to which the query was forwarded.
    zone: str = ""
    upstream: str = ""
    upstream_port: int = 0
    # Whether that server is the Service of cluster DNS, so that the query arrives again.
    loops: bool = False
    # The queries to upstream servers that got no response.
    unanswered: list[Exchange] = field(default_factory=list)

    @property
    def destination(self) -> tuple[str, int]:
        """The address and the port to which the query was forwarded."""
        return self.upstream, self.upstream_port

    @property
    def forwarded_zone(self) -> str:
        """The zone for which the query was forwarded, or ""."""
        if self.answerer is None or self.plugin != "forward":
            return ""
        return max(self.zone, fqdn(self.answerer.args[0]), key=len)

    @property
    def plugin(self) -> str:
        """The plugin that answers, or ""."""
        return self.answerer.name if self.answerer else ""

    @property
    def line(self) -> Line | None:
        """The line in that plugin's block that has the name, or else its first one."""
        by, name = self.answerer, self.request.name
        entries = (e for e in (by.block if by else ()) if name in (fqdn(w.text) for w in e.words))
        return next(entries, by.line if by else None)


class Outcome(NamedTuple):
    """The addresses that a lookup returns, and the query that decides them."""

    check: Check
    addresses: list[str]
    trail: Trail

    @property
    def is_discarded(self) -> bool:
        """Whether the response has addresses, but only under the rewritten name."""
        records = self.trail.reply.answer
        has_addresses = any(record.type in (A, AAAA) for record in records)
        return bool(has_addresses and self.trail.rewritten and not self.addresses)

    @property
    def is_right(self) -> bool:
        """Whether the result is the expected one."""
        check, trail = self.check, self.trail
        if trail.loops:
            return False
        if check.service is None:
            return bool(self.addresses) or not check.must_resolve
        if alias := check.service.external_name:
            # The plugin omits an alias of a name that it does not know.
            is_empty = not (trail.reply.rcode or trail.reply.answer or trail.rewrite)
            return (is_empty and trail.plugin == "kubernetes") or fqdn(alias) in _data(trail.reply)
        may_be_empty = not (check.has_endpoints or check.must_resolve)
        return check.addresses == {*self.addresses} or (may_be_empty and not self.addresses)


class _Recorder:
    """Runs a plugin, and notes in the current trail whether it answers or rewrites."""

    def __init__(self, run: DryRun, plugin: Plugin, directives: Sequence[Directive]) -> None:
        self._run, self._plugin, self._directives = run, plugin, directives

    def handle(self, request: Request, after: Next) -> Handling:
        passed: list[Request] = []

        def onward(changed: Request) -> Handling:
            passed.append(changed)
            return after(changed)

        reply = yield from self._plugin.handle(request, onward)
        if not passed:
            self._run.trail.answerer = self._directives[0]
        elif isinstance(self._plugin, Rewrite) and passed[0] is not request:
            self._run.trail.rewrite = self._directives[self._plugin.first_match(request)]
            self._run.trail.rewritten = passed[0].name if passed[0].name != request.name else ""
        return reply


class DryRun:
    """A copy of a server, which reads the caches of ``live``; raises CorefileError."""

    trail: Trail

    def __init__(
        self, blocks: Sequence[ServerBlock], given: Environment, live: DnsServer | None = None
    ) -> None:
        self.server, self._given, self._live = build_server(blocks, given), given, live
        # While upstream servers are taken to be silent: the queries that wait for them.
        self._waiting: list[Trail] | None = None
        for zone in (each for port in self.server.ports.values() for each in port.zones.values()):
            deciding = (p for p in zone.plugins.items() if p[1][0].name not in _WITHOUT_EFFECT)
            zone.answer = chain([_Recorder(self, *each) for each in deciding])

    def port(self, hosts: Sequence[str], number: int) -> Port | None:
        """Return the port that receives queries for one of the server's addresses."""
        ports = (self.server.ports.get((host, number)) for host in (ANY_ADDRESS, *hosts))
        return next(filter(None, ports), None)

    def query(self, port: Port, question: Request) -> Trail:
        """Answer one query; a live cache is the answerer only if its records are different."""
        request = replace(question, client=CLIENT, now=self._given.now())
        trail = self.trail = Trail(request, zone=matching_zone(request.name, tuple(port.zones)))
        trail.reply = self._reply(port, request, MAX_HOPS)
        if self._returns_unchanged(trail):
            trail.loops, trail.reply = True, Reply(dns.rcode.SERVFAIL)
        live = self._live.ports.get(port.key) if self._live and not trail.upstream else None
        zone = live.zones.get(matching_zone(request.name, tuple(live.zones))) if live else None
        for plugin, directives in zone.plugins.items() if zone else ():
            cached = plugin.peek(request) if isinstance(plugin, Cache) else None
            if cached and _data(cached) != _data(trail.reply):
                return Trail(request, cached, directives[0])
        return trail

    def _returns_unchanged(self, trail: Trail) -> bool:
        """Return whether the Corefile forwards a query as it is to the Service of cluster DNS."""
        if trail.rewritten or trail.answerer is None or trail.upstream_port != DNS_PORT:
            return False
        service = self._given.cluster.services.get(("kube-system", "kube-dns"))
        if service is None or trail.upstream not in service.addresses:
            return False
        # An address from /etc/resolv.conf is the mistake of the pod's dnsPolicy.
        return any(trail.upstream in argument for argument in trail.answerer.args)

    def _reply(self, port: Port, request: Request, hops: int) -> Reply:
        handling = port.answer(request)
        reply: Reply | None = Reply(dns.rcode.SERVFAIL)
        try:
            exchange = next(handling)
            while True:
                self.trail.upstream, self.trail.upstream_port = exchange.server, exchange.port
                if exchange.server not in self._given.addresses and self._waiting is not None:
                    reply = None
                    self.trail.unanswered.append(exchange)
                    self._waiting.append(self.trail)
                elif exchange.server not in self._given.addresses:
                    reply = Reply(dns.rcode.NXDOMAIN)
                elif hops and (own := self.port([exchange.server], exchange.port)):
                    reply = self._reply(own, exchange.request, hops - 1)
                exchange = handling.send(reply)
        except StopIteration as done:
            final: Reply = done.value
        except Exception:  # as the listener answers
            final = Reply(dns.rcode.SERVFAIL)
        return final

    def unanswered(self, port: Port, check: Check) -> Outcome | None:
        """Resolve a name while no upstream server responds; None if none is queried.

        The outcome has the first query that is forwarded.
        """
        waiting: list[Trail] = []
        self._waiting = waiting
        outcome = self.look_up(port, check)
        self._waiting = None
        return outcome._replace(trail=waiting[0]) if outcome and waiting else None

    def look_up(self, port: Port, check: Check) -> Outcome | None:
        """Resolve a name with its search list; None if it is not a valid name."""
        config = replace(check.config, nameservers=("",), attempts=1, no_aaaa=False)
        resolution = addresses(check.name, config, check.libc, self._given.rng)
        rounds: list[list[Trail]] = []
        try:
            step = next(resolution)
            while True:
                rounds.append([self.query(port, each) for each in step.questions])
                step = resolution.send([each.reply for each in rounds[-1]])
        except StopIteration as done:
            found = done.value.addresses
        except LookupFailedError:
            # The search names after the intended one are of no interest.
            intended = [each for each in rounds if each[0].request.name == check.question]
            if check.service is None and not (intended and intended[0][0].rewritten):
                intended = [each for each in rounds if _is_renamed_answer(each[0])] or intended
            found, rounds = [], intended or rounds
        if not rounds:
            return None
        return Outcome(check, found, min(rounds[-1], key=lambda each: _relevance(each, check)))


def _is_renamed_answer(trail: Trail) -> bool:
    return bool(trail.rewritten and trail.reply.answer)


def _data(reply: Reply) -> set[str]:
    return {each.data.to_text() for each in reply.answer if each.type in (A, AAAA, CNAME)}


def _relevance(trail: Trail, check: Check) -> tuple[bool, bool, bool]:
    """Order the queries for A and AAAA: unexpected records first, then any, then an error."""
    wanted = {ip for ip in check.addresses if (":" in ip) == (trail.request.type == AAAA)}
    data = _data(trail.reply)
    return data == wanted, not data, not trail.reply.rcode
