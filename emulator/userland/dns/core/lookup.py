"""A program's stub resolver: resolves a name according to resolv.conf, as its libc would.

glibc and musl differ in search order, in when the search stops, and in their error messages.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Generator
from typing import TYPE_CHECKING, Final, NamedTuple

import dns.exception
import dns.name
import dns.rcode

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.linux import EAI_AGAIN, EAI_FAIL, EAI_NODATA, EAI_NONAME
from podwire.emulator.userland.dns.core.message import Client, Reply, Request
from podwire.emulator.userland.dns.core.rdata import AAAA, CNAME, A
from podwire.emulator.userland.dns.core.resolv_conf import candidates

if TYPE_CHECKING:
    import random

    from podwire.emulator.userland.dns.core.resolv_conf import ResolvConf

# getaddrinfo's errors, as Linux numbers them.
_TEXTS: Final = {
    "glibc": {
        EAI_NONAME: "Name or service not known",
        EAI_NODATA: "No address associated with hostname",
        EAI_AGAIN: "Temporary failure in name resolution",
        EAI_FAIL: "Non-recoverable failure in name resolution",
    },
    "musl": {
        EAI_NONAME: "Name does not resolve",
        EAI_NODATA: "Name has no usable address",
        EAI_AGAIN: "Try again",
        EAI_FAIL: "Non-recoverable error",
    },
}
# The server's own queries have no client.
NO_CLIENT: Final = Client("", 0, "udp")
_FOUND_OUT: Final = (dns.rcode.NOERROR, dns.rcode.NXDOMAIN)
# A name of such labels, within the length of RFC 1035, has nothing that a parser could reject.
_PLAIN_NAME: Final = re.compile(r"([\w-]{1,63}\.)*[\w-]{0,63}", re.ASCII)
_MAX_NAME_LENGTH: Final = 253


class Sending(enum.Enum):
    """How the queries for A and AAAA are sent over UDP."""

    # glibc: both immediately; AAAA after the response for A; the same, from a new port.
    PARALLEL = enum.auto()
    SINGLE = enum.auto()
    REOPEN = enum.auto()
    # musl: both immediately, and one without a response again from the same port.
    MUSL = enum.auto()


class Round(NamedTuple):
    """Questions sent together to one server; the driver sends back a reply or None for each."""

    server: str
    questions: tuple[Request, ...]
    tcp: bool
    timeout_s: float
    sending: Sending = Sending.PARALLEL


class Found(NamedTuple):
    """The addresses of a name, and the complete name that has them."""

    name: str
    addresses: list[str]


Lookup = Generator[Round, list[Reply | None], Found]


class LookupFailedError(PodwireError):
    """getaddrinfo's error; the message has the words of the libc."""

    def __init__(self, number: int, libc: str) -> None:
        super().__init__(_TEXTS[libc].get(number, "Unknown error"))
        self.number = number


def addresses(
    name: str, config: ResolvConf, libc: str, rng: random.Random, *, version: int = 0
) -> Lookup:
    """Find the addresses of a name, IPv4 first; raises LookupFailedError.

    A ``version`` of 4 or 6 is getaddrinfo's family, which sends only one query.
    """
    if not _is_valid(name):
        raise LookupFailedError(EAI_NONAME, libc)
    if not config.nameservers:
        raise LookupFailedError(EAI_AGAIN, libc)
    error = EAI_NONAME
    kinds = {4: (A,), 6: (AAAA,)}.get(version, (A, AAAA))
    # With no-aaaa, an A query only shows whether the name exists.
    omits_ipv6 = config.no_aaaa and libc != "musl"
    for candidate in candidates(name, config, libc):
        found, number = yield from _query(
            candidate, (A,) if omits_ipv6 else kinds, config, libc, rng
        )
        if found and omits_ipv6 and version == 6:
            found, number = [], EAI_NODATA
        if found:
            return Found(candidate.rstrip("."), found)
        if number == EAI_NONAME:
            continue
        if libc == "musl" or error == EAI_NONAME:
            error = number
        if libc == "musl":
            break
    raise LookupFailedError(error, libc)


def _is_valid(name: str) -> bool:
    """Return whether a query can have this name; only an unusual one needs the slow parser."""
    if len(name) <= _MAX_NAME_LENGTH and _PLAIN_NAME.fullmatch(name):
        return True
    try:
        dns.name.from_text(name)
    except dns.exception.DNSException:
        return False
    return True


def _query(
    name: str, kinds: tuple[int, ...], config: ResolvConf, libc: str, rng: random.Random
) -> Generator[Round, list[Reply | None], tuple[list[str], int]]:
    """Ask for the records of one complete name, server after server, attempt after attempt."""
    if not _is_valid(name):
        return [], EAI_NONAME
    questions = tuple(
        Request(name.lower(), name, int(kind), 1, NO_CLIENT, 0.0, id=rng.getrandbits(16))
        for kind in kinds
    )
    # musl divides its time between the attempts, glibc restarts the timeout for each.
    wait = config.timeout_s / config.attempts if libc == "musl" else config.timeout_s
    servers, sending, tcp = config.nameservers, Sending.MUSL, False
    if libc != "musl":
        tcp = config.use_tcp
        sending = Sending.SINGLE if config.single_request else Sending.PARALLEL
        sending = Sending.REOPEN if config.reopen else sending
        first = rng.randrange(len(servers)) if config.rotate else 0
        servers = servers[first:] + servers[:first]
    for _ in range(config.attempts):
        for server in servers:
            replies = yield Round(server, questions, tcp, wait, sending)
            if any(reply is not None and reply.truncated for reply in replies):
                replies = yield Round(server, questions, True, wait)
            if replies[0] is not None and replies[-1] is None:
                # The retries for AAAA have failed too: musl gives up, glibc does without it.
                if libc == "musl":
                    return [], EAI_AGAIN
                replies = replies[:1]
            if any(reply is None or reply.rcode not in _FOUND_OUT for reply in replies):
                continue
            found = [reply for reply in replies if reply is not None]
            pairs = zip(found, kinds, strict=False)
            if addresses := [ip for reply, kind in pairs for ip in _addresses(reply, name, kind)]:
                return addresses, 0
            if any(reply.rcode == dns.rcode.NXDOMAIN for reply in found):
                return [], EAI_NONAME
            return [], EAI_NODATA
    return [], EAI_AGAIN


def _addresses(reply: Reply, name: str, kind: int) -> list[str]:
    """The A or AAAA records of the name, or of what its aliases lead to."""
    wanted = {name.lower()}
    for record in reply.answer:
        if record.type == CNAME and record.name.lower() in wanted:
            wanted.add(record.data.to_text().lower())
    return [
        record.data.to_text()
        for record in reply.answer
        if record.type == kind and record.name.lower() in wanted
    ]
