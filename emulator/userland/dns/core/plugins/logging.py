"""``log`` and ``errors``: log each request, and each failed request."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import dns.rcode
import dns.rdataclass
import dns.rdatatype

from podwire.emulator.net.addr import bracketed
from podwire.emulator.userland.dns.core.message import encode_reply, fqdn, under

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.dns.core.message import Handling, Reply, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

COMMON: Final = (
    '{remote}:{port} - {>id} "{type} {class} {name} {proto} {size} {>do} {>bufsize}" '
    "{rcode} {>rflags} {rsize} {duration}"
)
COMBINED: Final = COMMON.replace("{>do}", "{>opcode} {>do}")
_CLASSES: Final = ("all", "success", "denial", "error")
_PLACE = re.compile(r"\{[^{}]+\}")


class Log:
    """``log``: ``now`` gives the time when the reply is ready."""

    def __init__(self, setup: Setup) -> None:
        words = list(setup.directive.args)
        self._format = COMMON
        if words and ("{" in words[-1] or " " in words[-1]):
            text = words.pop()
            self._format = text.replace("{common}", COMMON).replace("{combined}", COMBINED)
        self._zones = tuple(map(fqdn, words)) or (".",)
        self._classes: set[str] = set()
        for line in setup.directive.block:
            name, *args = (word.text for word in line.words)
            if name != "class" or not args:
                raise line.error(f"plugin/log: unknown property '{name}'")
            if unknown := [each for each in args if each not in _CLASSES]:
                raise line.error(f"plugin/log: invalid Class: {unknown[0]}")
            self._classes.update(args)
        self._log = setup.log
        self._now = setup.now

    def handle(self, request: Request, after: Next) -> Handling:
        reply = yield from after(request)
        if any(under(request.name, zone) for zone in self._zones) and self._wanted(reply):
            values = _values(request, reply, self._now)
            text = _PLACE.sub(lambda place: values.get(place[0][1:-1], "-"), self._format)
            self._log(f"[INFO] {text}")
        return reply

    def _wanted(self, reply: Reply) -> bool:
        if not self._classes or "all" in self._classes:
            return True
        if reply.rcode == dns.rcode.NXDOMAIN or (
            reply.rcode == dns.rcode.NOERROR and not reply.answer
        ):
            return "denial" in self._classes
        return ("success" if reply.rcode == dns.rcode.NOERROR else "error") in self._classes


def _values(request: Request, reply: Reply, now: Callable[[], float]) -> dict[str, str]:
    flags = [
        name
        for name, is_set in (
            ("qr", True),
            ("aa", reply.authoritative),
            ("tc", reply.truncated),
            ("rd", request.recursion_desired),
            ("ra", reply.recursion_available),
        )
        if is_set
    ]
    return {
        "remote": bracketed(request.client.ip),
        "port": str(request.client.port),
        ">id": str(request.id),
        ">opcode": "0",
        "type": type_name(request.type),
        "class": dns.rdataclass.to_text(dns.rdataclass.RdataClass.make(request.rdclass)),
        "name": request.name,
        "proto": request.client.protocol,
        "size": str(request.size),
        ">do": str(request.dnssec_ok).lower(),
        ">bufsize": str(request.buffer_size or 512),
        "rcode": dns.rcode.to_text(dns.rcode.Rcode(reply.rcode)),
        ">rflags": ",".join(flags),
        "rsize": str(len(encode_reply(request, reply))),
        "duration": f"{max(now() - request.now, 0.0):.9f}s",
    }


class Errors:
    """``errors``: what went wrong, with the question."""

    def __init__(self, setup: Setup) -> None:
        for line in setup.directive.block:
            if line.words[0].text not in ("consolidate", "stacktrace"):
                raise line.error(f"plugin/errors: unknown property '{line.words[0].text}'")
            setup.warn_unused(line.words[0].text)
        if setup.directive.args not in ((), ("stdout",)):
            raise setup.directive.wrong_arguments()
        self._log = setup.log

    def handle(self, request: Request, after: Next) -> Handling:
        reply = yield from after(request)
        if reply.error:
            self._log(
                f"[ERROR] plugin/errors: {reply.rcode} {request.name} {type_name(request.type)}: "
                f"{reply.error}"
            )
        return reply


def type_name(rdtype: int) -> str:
    """``A``, or ``TYPE65280`` for one without a name."""
    return dns.rdatatype.to_text(dns.rdatatype.RdataType.make(rdtype))
