"""Sends full-size segments on a probe's connection, without data for the application.

The segments lie before the receive window, so the peer discards and acknowledges them (RFC 9293
section 3.10.7.4).  They take the connection's path, through its NAT and its policies.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.node.control.probing.probes import FULL_SIZE_OFFSET
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.stack.trace import MAX_ADVANCE
from podwire.emulator.net.wire import tcp
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.node.control.probing.probes import Probe
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.tcp import TcpConnection
    from podwire.emulator.net.stack.trace import TraceBuffer, TraceStep

# The payload of a jumbo frame; only loopback devices carry more.
MAX_PAYLOAD: Final = 8960
SENDS: Final = 4
FIRST_POLL_S: Final = 0.001


async def connect(ns: NetNs, probe: Probe, timeout_s: float) -> TcpConnection | None:
    """Open a connection; None if that fails."""
    try:
        remote = Endpoint(parse_address(probe.dst), probe.port)
        connection = ns.sockets.tcp_connect(remote, iss=probe.number)
    except OSError:
        return None
    changed = asyncio.Event()
    connection.notify = changed.set
    try:
        await asyncio.wait_for(changed.wait(), timeout_s)
    except TimeoutError:
        pass
    finally:
        if not connection.connected:
            connection.abort()
    return connection if connection.connected else None


def plan(connection: TcpConnection, opened_by: Probe) -> tuple[Probe, Probe]:
    """Return the probes from the client and from the server."""
    out = replace(opened_by, ident=FULL_SIZE_OFFSET)
    number = (connection.rcv.next - 1) & SEQ_MASK
    local = connection.local
    return out, replace(out, src=out.dst, dst=format_ip(local.ip), port=local.port, number=number)


async def send(
    kernel: Kernel, probe: Probe, trace: TraceBuffer, mtu: int, timeout_s: float
) -> tuple[int, bool]:
    """Send a full-size segment; return its size, and whether an ACK or ICMP error came back.

    The size is 0 if there is nothing to test: the connection has ended, or its TCP finds the path
    MTU without ICMP.  ``mtu`` limits the size unless it is 0.
    """
    connection = _find(kernel, probe.number)
    if connection is None or connection.settings.mtu_probing:
        return 0, True
    headers = family_of(connection.remote.ip).header_len + tcp.HEADER_LEN
    size = min(connection.snd.mss, mtu - headers if mtu else MAX_PAYLOAD)
    clock = asyncio.get_running_loop().time
    for _ in range(SENDS):
        connection.send_duplicate(probe.number - probe.ident, size)
        until, pause = clock() + timeout_s / SENDS, FIRST_POLL_S
        while clock() < until:
            await asyncio.sleep(min(pause, max(until - clock(), FIRST_POLL_S)))
            pause *= 2
            steps = trace.steps
            if any(map(_is_answer, steps)) or _is_rejected_locally(steps):
                return size + headers, True
            if not connection.connected:
                return 0, True
    return size + headers, False


def _is_answer(step: TraceStep) -> bool:
    # A server that has not received the handshake's ACK repeats its SYN,ACK.
    is_handshake = step.header["flags"] == "S."
    return step.event == "deliver" and step.direction != "request" and not is_handshake


def _is_rejected_locally(steps: Sequence[TraceStep]) -> bool:
    """Whether the sender's own route is too small, which its socket learns without a packet."""
    return any(
        step.event == "drop" and step.mtu and step.outer is None and step.netns == steps[0].netns
        for step in steps
    )


def _find(kernel: Kernel, number: int) -> TcpConnection | None:
    for name in kernel.netns_names():
        for connection in kernel.netns(name).sockets.tcp_connections():
            if connection.connected and (connection.snd.nxt - number) & SEQ_MASK <= MAX_ADVANCE:
                return connection
    return None
