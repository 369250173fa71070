"""Probes: a single real packet, traced on every node that it passes.

A trace recognizes a probe by a field that NAT doesn't change: the initial sequence number of a TCP
connection, the sequence number and a token of a ping, a token in a UDP payload.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.addr import format_ip, ip_version, join_host_port, parse_address
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import ICMPV6
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.stack.trace_headers import icmp_name
from podwire.emulator.net.wire import dns, icmpv4

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping

    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.ping import EchoResponse, PingSocket

KINDS: Final = ("tcp", "icmp", "udp")
TOKEN_BYTES: Final = 16
# Payload of ping by default.
PING_BYTES: Final = 56
# How far before the next sequence number a full-size segment begins.
FULL_SIZE_OFFSET: Final = 16384
# The ``ident`` of a UDP probe that is a DNS query; its token is the question's name.
DNS_QUERY: Final = 1
# After the ID: recursion desired, and one question.  After the name: type A, class IN.
_QUERY_HEADER: Final = bytes.fromhex("0100 0001 0000 0000 0000")
_QUERY_END: Final = bytes.fromhex("0001 0001")


@dataclass(frozen=True, slots=True)
class Probe:
    """A probe as passed to all nodes; ``number`` and ``ident`` as in TraceFilter."""

    kind: str
    src: str
    dst: str
    port: int
    number: int
    ident: int
    token: bytes

    @classmethod
    def parse(cls, value: object) -> Probe:
        """Parse a probe from a control frame; UsageError if it is invalid."""
        try:
            probe = cls(**value)  # type: ignore[arg-type]
            parse_address(probe.src)
            parse_address(probe.dst)
        except TypeError as error:
            raise UsageError(f"invalid probe: {error}") from None
        if probe.kind not in KINDS or not 0 <= probe.port < 65536:
            raise UsageError(f"invalid probe: {value!r}")
        return probe

    def filter(self) -> TraceFilter:
        """Return the filter that matches the probe."""
        if self.kind == "tcp":
            return TraceFilter.tcp(self.number, self.ident)
        if self.kind == "icmp":
            return TraceFilter.icmp(self.ident, self.number, self.token)
        return TraceFilter.udp(self.token)

    @property
    def description(self) -> str:
        if self.kind == "icmp":
            return f"ICMP echo request {self.src} > {self.dst}"
        what = "TCP SYN" if self.kind == "tcp" else "UDP datagram"
        if self.ident:
            what = "full-size TCP segment" if self.kind == "tcp" else "DNS query"
        return f"{what} {self.src} > {join_host_port(self.dst, self.port)}"


class ProbeResult(NamedTuple):
    """Result of a probe; an ICMP error or RST counts as an answer, too."""

    ok: bool
    text: str
    answered: bool
    # "refused", "not-sent", "no-records" (an empty DNS response), or "" for other results.
    failure: str = ""


def _not_sent(error: OSError) -> ProbeResult:
    return ProbeResult(False, f"not sent: {error.strerror}", answered=False, failure="not-sent")


def _error_response(number: int) -> ProbeResult:
    failure = "refused" if number == linux.ECONNREFUSED else ""
    return ProbeResult(False, f"response: {linux.strerror(number)}", answered=True, failure=failure)


def plan(request: Mapping[str, Any], rng: random.Random, ping: PingSocket | None) -> Probe:
    """Return a probe with random identifiers; ``ping`` is the socket for a ping."""
    port, udp = request["port"], request["udp"]
    kind = "icmp" if ping is not None else "udp" if udp else "tcp"
    if question := request.get("question"):
        token = _in_random_case(question, rng) + _QUERY_END
        return Probe(
            kind, request["src"], request["dst"], port, rng.getrandbits(16), DNS_QUERY, token
        )
    return Probe(
        kind,
        request["src"],
        request["dst"],
        port,
        rng.getrandbits(16 if kind == "icmp" else 32),
        ping.ident if ping is not None else 0,
        rng.randbytes(TOKEN_BYTES),
    )


def _in_random_case(name: str, rng: random.Random) -> bytes:
    """Encode a name so that it identifies one query; servers repeat the case of a question."""
    mixed = "".join(rng.choice((each.lower(), each.upper())) for each in name)
    labels = [label.encode()[:63] for label in mixed.split(".") if label]
    return b"".join(bytes([len(label)]) + label for label in labels).ljust(3, b"\0") + b"\0"


def namespace_of(kernel: Kernel, ip: int) -> NetNs:
    """Return the namespace that an address was assigned to, or that has it; else UsageError."""
    namespaces = [*map(kernel.netns, kernel.netns_names())]
    for ns in namespaces:
        if ns.baseline is not None and any(each.ip == ip for each in ns.baseline.addresses):
            return ns
    for ns in namespaces:
        if any(info.ip == ip for info in ns.addrs(ip_version(ip))):
            return ns
    raise UsageError(f"{kernel.hostname} has no namespace with the address {format_ip(ip)}")


async def send_tcp(ns: NetNs, probe: Probe, timeout_s: float) -> ProbeResult:
    """Send a SYN, and reset the connection before the application can accept it."""
    try:
        connection = ns.sockets.tcp_connect(
            Endpoint(parse_address(probe.dst), probe.port), iss=probe.number
        )
    except OSError as error:
        return _not_sent(error)
    changed = asyncio.Event()
    is_open = False

    def on_change() -> None:
        nonlocal is_open
        is_open, connection.notify = connection.connected, _ignore
        connection.abort()
        changed.set()

    connection.notify = on_change
    try:
        if not await wait_for_event(changed, timeout_s):
            return ProbeResult(False, f"no response within {timeout_s:g} s", answered=False)
    finally:
        connection.notify = _ignore
        connection.abort()
    if not is_open:
        return _error_response(connection.error)
    target = join_host_port(probe.dst, probe.port)
    return ProbeResult(True, f"response: SYN,ACK; {target} is open", answered=True)


async def send_ping(sock: PingSocket, probe: Probe, timeout_s: float) -> ProbeResult:
    """Send one echo request from the probe's own socket."""
    arrived = asyncio.Event()
    sock.notify = arrived.set
    try:
        sock.send(parse_address(probe.dst), probe.number, probe.token.ljust(PING_BYTES, b"\0"))
        async with asyncio.timeout(timeout_s):
            while (answer := sock.receive()) is None:
                arrived.clear()
                await arrived.wait()
    except TimeoutError:
        return ProbeResult(False, f"no response within {timeout_s:g} s", answered=False)
    except OSError as error:
        return _not_sent(error)
    return _ping_answer(answer)


def _ping_answer(answer: EchoResponse) -> ProbeResult:
    source = format_ip(answer.source)
    if answer.icmp_type == family_of(answer.source).echo_reply:
        return ProbeResult(
            True, f"response: echo reply from {source}, ttl {answer.ttl}", answered=True
        )
    return ProbeResult(False, f"response: {_icmp_error_text(answer)} from {source}", answered=True)


def _icmp_error_text(answer: EchoResponse) -> str:
    if ip_version(answer.source) == 6:
        return icmp_name(ICMPV6, answer.icmp_type, answer.code)
    if answer.icmp_type == icmpv4.TIME_EXCEEDED:
        return "time exceeded"
    if answer.icmp_type == icmpv4.UNREACHABLE:
        return _UNREACHABLE.get(answer.code, f"unreachable (code {answer.code})")
    return f"ICMP error type {answer.icmp_type} code {answer.code}"


_UNREACHABLE: Final = {
    icmpv4.NET: "net unreachable",
    icmpv4.HOST: "host unreachable",
    icmpv4.PROTOCOL: "protocol unreachable",
    icmpv4.PORT: "port unreachable",
    icmpv4.FRAG_NEEDED: "fragmentation needed",
}


async def send_udp(ns: NetNs, probe: Probe, timeout_s: float) -> ProbeResult:
    """Send one datagram with the token; a reply that repeats it is traced, too."""
    try:
        sock = ns.sockets.udp_bind(remote=Endpoint(parse_address(probe.dst), probe.port))
    except OSError as error:
        return _not_sent(error)
    header = probe.number.to_bytes(2) + _QUERY_HEADER if probe.ident == DNS_QUERY else b""
    arrived = asyncio.Event()
    sock.notify = arrived.set
    try:
        sock.send(header + probe.token)
        async with asyncio.timeout(timeout_s):
            await arrived.wait()
        if number := sock.take_error():
            return _error_response(number)
        reply = sock.receive() if probe.ident == DNS_QUERY else None
        is_empty = reply and not (len(reply.data) >= dns.HEADER_LEN and dns.has_records(reply.data))
        failure = "no-records" if is_empty else ""
        return ProbeResult(True, "response: UDP datagram", answered=True, failure=failure)
    except TimeoutError:
        return ProbeResult(
            True,
            f"sent; no response within {timeout_s:g} s (UDP does not require one)",
            answered=False,
        )
    except OSError as error:
        return _not_sent(error)
    finally:
        sock.close()


def _ignore() -> None:
    """Ignore notifications after the probe has finished."""
