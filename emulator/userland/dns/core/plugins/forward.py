"""``forward``: forwards queries to upstream servers."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

import dns.rcode

from podwire.emulator.net.addr import join_host_port, split_host_port
from podwire.emulator.userland.dns.core.cluster import is_address
from podwire.emulator.userland.dns.core.message import Exchange, Reply, fqdn, under
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

MAX_UPSTREAMS: Final = 15
READ_TIMEOUT_S: Final = 2.0
# A request times out after this time, whatever servers are left.
DEADLINE_S: Final = 5.0
# A query that is pending this often with the same ID is in a forwarding loop.  CoreDNS would pass
# it on until it reaches ``max_concurrent``, or else until its clients time out and memory runs out.
# The client gets the same error here, without the thousands of round trips.
MAX_COPIES: Final = 8
_POLICIES: Final = ("random", "round_robin", "sequential")
# Settings of connections and health checks, which draw a warning.
_IGNORED: Final = ("expire", "max_fails", "health_check", "prefer_udp", "multi_conn_manager",
                   "failfast_all_unhealthy_upstreams")  # fmt: skip


class Forward:
    """Asks one of its servers, and the next one if that does not answer."""

    def __init__(self, setup: Setup) -> None:
        directive = setup.directive
        if len(directive.args) < 2:
            raise directive.wrong_arguments()
        self._zone = fqdn(directive.args[0])
        self._servers = [server for arg in directive.args[1:] for server in _servers(setup, arg)]
        if not self._servers:
            raise directive.error("no valid upstream addresses found")
        if len(self._servers) > MAX_UPSTREAMS:
            raise directive.error(f"more than {MAX_UPSTREAMS} TOs configured: {len(self._servers)}")
        self._except: tuple[str, ...] = ()
        self._policy = "random"
        self._tcp = False
        self._limit = 0
        self._running = 0
        # By ID, name and type: the pending queries, and those of them that loop.
        self._copies: Counter[tuple[int, str, int]] = Counter()
        self._looping: set[tuple[int, str, int]] = set()
        self._turn = 0
        self._rng = setup.rng
        for line in directive.block:
            name, *args = (word.text for word in line.words)
            match name, args:
                case "except", [_, *_]:
                    self._except += tuple(map(fqdn, args))
                case "policy", [policy] if policy in _POLICIES:
                    self._policy = policy
                case "policy", [policy]:
                    raise line.error(f"plugin/forward: unknown policy '{policy}'")
                case "force_tcp", []:
                    self._tcp = True
                case "max_concurrent", [number] if number.isdigit():
                    self._limit = int(number)
                case _ if name in _IGNORED:
                    setup.warn_unused(name)
                case _:
                    raise line.error(f"plugin/forward: unknown property '{name}'")

    def handle(self, request: Request, after: Next) -> Handling:
        if not under(request.name, self._zone) or any(
            under(request.name, zone) for zone in self._except
        ):
            return (yield from after(request))
        key = request.id, request.name, request.type
        if self._copies[key] >= MAX_COPIES:
            # This lasts until all copies have ended, so that their retries do not revive the loop.
            self._looping.add(key)
        is_looping = key in self._looping
        if self._limit and (is_looping or self._running >= self._limit):
            text = f"concurrent queries exceeded maximum {self._limit}"
            return Reply(rcode=dns.rcode.REFUSED, error=text)
        if is_looping:
            text = f"forwarding loop: this query has arrived more than {MAX_COPIES} times"
            return Reply(rcode=dns.rcode.SERVFAIL, error=text)
        self._running += 1
        self._copies[key] += 1
        try:
            return (yield from self._query(request))
        finally:
            self._running -= 1
            self._copies[key] -= 1
            if not self._copies[key]:
                del self._copies[key]
                self._looping.discard(key)

    def _query(self, request: Request) -> Handling:
        servers = self._ordered()
        tcp = self._tcp or request.client.protocol == "tcp"
        for turn in range(int(DEADLINE_S / READ_TIMEOUT_S)):
            server, port = servers[turn % len(servers)]
            reply = yield Exchange(server, port, request, tcp, READ_TIMEOUT_S)
            if reply is not None:
                return reply
        server, port = servers[0]
        kind = "tcp" if tcp else "udp"
        text = f"read {kind} {join_host_port(server, port)}: i/o timeout"
        return Reply(rcode=dns.rcode.SERVFAIL, error=text)

    def _ordered(self) -> list[tuple[str, int]]:
        servers = [*self._servers]
        if self._policy == "random":
            self._rng.shuffle(servers)
        elif self._policy == "round_robin":
            self._turn = (self._turn + 1) % len(servers)
            servers = servers[self._turn :] + servers[: self._turn]
        return servers


def _servers(setup: Setup, text: str) -> list[tuple[str, int]]:
    """The servers of one argument: an address with or without a port, or a resolv.conf."""
    if text.startswith("/"):
        try:
            config = parse_resolv_conf(setup.read(text))
        except OSError:
            raise setup.directive.error(f"open {text}: no such file or directory") from None
        return [(server, 53) for server in config.nameservers]
    address = text.removeprefix("dns://")
    try:
        host, port = split_host_port(address)
    except ValueError:
        host, port = address, ""
    if not is_address(host) or (port and not port.isdigit()):
        raise setup.directive.error(f'not an IP address or file: "{text}"')
    return [(host, int(port or 53))]
