"""``cache``: caches responses until their TTL expires."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import dns.rcode

from podwire.emulator.userland.dns.core.message import Record, Reply, fqdn, under
from podwire.emulator.userland.dns.core.rdata import SOA

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.corefile import Line
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

MAX_TTL_S: Final = 3600
MAX_DENIAL_TTL_S: Final = 1800
MIN_TTL_S: Final = 5
SERVFAIL_TTL_S: Final = 5
CAPACITY: Final = 9984
_IGNORED: Final = ("prefetch", "serve_stale", "keepttl")

_Key = tuple[str, int, bool]


class _Item(NamedTuple):
    reply: Reply
    stored_at: float
    ttl: int

    def is_fresh(self, now: float) -> bool:
        """Return whether the TTL is running; a clock that was set back does not extend it."""
        return self.stored_at - self.ttl < now < self.stored_at + self.ttl


class _Part:
    """The cache of successes, or that of denials."""

    def __init__(self, max_ttl: int) -> None:
        self.max_ttl = max_ttl
        self.min_ttl = MIN_TTL_S
        self.capacity = CAPACITY
        self.items: dict[_Key, _Item] = {}
        self.without: tuple[str, ...] = ()

    def caches(self, name: str) -> bool:
        return not any(under(name, zone) for zone in self.without)

    def get(self, key: _Key, now: float) -> _Item | None:
        item = self.items.get(key)
        if item is not None and not item.is_fresh(now):
            del self.items[key]
            return None
        return item

    def put(self, key: _Key, item: _Item) -> None:
        self.items.pop(key, None)
        if len(self.items) >= self.capacity:
            del self.items[next(iter(self.items))]
        self.items[key] = item


class Cache:
    """Remembers replies by name, type and the DO bit."""

    def __init__(self, setup: Setup) -> None:
        args = list(setup.directive.args)
        self._success, self._denial = _Part(MAX_TTL_S), _Part(MAX_DENIAL_TTL_S)
        self._servfail_ttl = SERVFAIL_TTL_S
        if args and args[0].isdigit():
            ttl = int(args.pop(0))
            if ttl <= 0:
                raise setup.directive.error(f"cache TTL can not be zero or negative: {ttl}")
            self._success.max_ttl = self._denial.max_ttl = ttl
        self._zones = tuple(map(fqdn, args)) or setup.zones
        for line in setup.directive.block:
            if line.words[0].text in _IGNORED:
                setup.warn_unused(line.words[0].text)
            else:
                self._set(line)

    def _set(self, line: Line) -> None:
        name, *args = (word.text for word in line.words)
        parts = {"success": self._success, "denial": self._denial}
        match name, args:
            case (("success" | "denial"), [_, *_]) if all(each.isdigit() for each in args):
                part, numbers = parts[name], [int(each) for each in args]
                part.capacity = max(numbers[0], 1)
                part.max_ttl = numbers[1] if len(numbers) > 1 else part.max_ttl
                part.min_ttl = numbers[2] if len(numbers) > 2 else part.min_ttl
            case "disable", [("success" | "denial") as which, *zones]:
                parts[which].without += tuple(map(fqdn, zones)) or self._zones
            case "servfail", [duration]:
                digits = duration.removesuffix("s")
                if not digits.isdigit():
                    raise line.error(f'plugin/cache: time: invalid duration "{duration}"')
                self._servfail_ttl = int(digits)
            case _:
                raise line.error(f"plugin/cache: unknown property '{name}'")

    def handle(self, request: Request, after: Next) -> Handling:
        if not any(under(request.name, zone) for zone in self._zones):
            return (yield from after(request))
        key = (request.name, request.type, request.dnssec_ok)
        for part in (self._success, self._denial):
            item = part.get(key, request.now)
            if item is not None:
                return _aged(item, request)
        reply = yield from after(request)
        # A reply that is kept grows older from now on.
        return replace(reply, lasting=False) if self._keep(key, reply, request) else reply

    def peek(self, request: Request) -> Reply | None:
        """Return the reply that is cached for a request, without changing the cache."""
        key = (request.name, request.type, request.dnssec_ok)
        items = filter(None, (part.items.get(key) for part in (self._success, self._denial)))
        return next((each.reply for each in items if each.is_fresh(request.now)), None)

    def _keep(self, key: _Key, reply: Reply, request: Request) -> bool:
        """Remember a reply; False if it is not of the kind, or its zone is not cached."""
        if reply.truncated:
            return False
        records = [*reply.answer, *reply.authority, *reply.additional]
        ttl = min((record.ttl for record in records), default=0)
        if reply.rcode == dns.rcode.SERVFAIL:
            if self._servfail_ttl:
                self._denial.put(key, _Item(reply, request.now, self._servfail_ttl))
            return bool(self._servfail_ttl)
        if reply.rcode == dns.rcode.NOERROR and reply.answer:
            part = self._success
        elif reply.rcode in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN) and any(
            record.type == SOA for record in reply.authority
        ):
            part = self._denial
        else:
            return False
        if not part.caches(request.name):
            return False
        lifetime = min(max(ttl, part.min_ttl), part.max_ttl)
        part.put(key, _Item(reply, request.now, lifetime))
        return True


def _aged(item: _Item, request: Request) -> Reply:
    """The reply with what is left of its time; names as this client wrote them."""
    left = max(int(item.stored_at + item.ttl - request.now), 0)

    def age(records: list[Record]) -> list[Record]:
        return [
            Record(
                request.qname if record.name.lower() == request.name else record.name,
                min(record.ttl, left),
                record.data,
            )
            for record in records
        ]

    reply = item.reply
    return replace(
        reply,
        answer=age(reply.answer),
        authority=age(reply.authority),
        additional=age(reply.additional),
        lasting=False,
    )
