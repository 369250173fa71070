"""``loadbalance``: reorders the addresses in each response."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.dns.core.rdata import AAAA, CNAME, MX, A

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Handling, Record, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

_SHUFFLED: Final = (A, AAAA, MX)


class LoadBalance:
    """``round_robin``, which CoreDNS calls what is a shuffle."""

    def __init__(self, setup: Setup) -> None:
        args = setup.directive.args
        if args not in ((), ("round_robin",)):
            raise setup.directive.error(f"unknown policy: {args[0]}")
        for line in setup.directive.block:
            setup.warn_unused(line.words[0].text)
        self._rng = setup.rng

    def handle(self, request: Request, after: Next) -> Handling:
        reply = yield from after(request)
        if len(reply.answer) < 2 and len(reply.additional) < 2:
            return reply
        return replace(
            reply,
            answer=self._order(reply.answer),
            additional=self._order(reply.additional),
            lasting=False,
        )

    def _order(self, records: list[Record]) -> list[Record]:
        aliases = [each for each in records if each.type == CNAME]
        moved = [each for each in records if each.type in _SHUFFLED]
        rest = [each for each in records if each.type not in (*_SHUFFLED, CNAME)]
        self._rng.shuffle(moved)
        return aliases + moved + rest
