"""connect: connects to a port and reports the cause of a failure in one word."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.net.addr import join_host_port, split_host_port
from podwire.emulator.net.aio.happy_eyeballs import connect_first
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.go_text import parse_port
from podwire.emulator.userland.images.agnhost.datagrams import exchange_datagram
from podwire.emulator.userland.images.agnhost.http_client import (
    RequestError,
    addresses_of_name,
    connect_reason,
    os_reason,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FALLBACK_S: Final = 0.3  # net.Dialer's FallbackDelay
FLAGS: Final = (
    Flag("timeout", 0.0, "Maximum time before returning an error"),
    Flag("protocol", "tcp", "The protocol to use to perform the connection: tcp, udp or sctp"),
    Flag("udp-data", "hostname", "The UDP payload sent to the server"),
)


async def run(ctx: ContainerContext, options: Options) -> int:
    """Connect once; the exit code is 1 for every failure."""
    failure = await _failure(ctx, options)
    if failure:
        ctx.print_error(failure)
    return int(bool(failure))


async def _failure(ctx: ContainerContext, options: Options) -> str:
    target, protocol = options.operands[0], options.text("protocol") or "tcp"
    if protocol not in ("tcp", "udp", "sctp"):
        return f"Unsupported protocol\n{protocol}"
    try:
        host, port_text = split_host_port(target)
    except ValueError as error:
        return f"{'UNKNOWN' if protocol == 'tcp' else 'DNS'}: {error}"
    try:
        port = parse_port(port_text, protocol)
        addresses = await addresses_of_name(ctx, host or "127.0.0.1")
    except (ValueError, RequestError) as error:
        return f"DNS: {error}"
    if protocol == "sctp":
        return "OTHER: protocol not supported"
    timeout_s = options.seconds("timeout") or None
    if protocol == "udp":
        return await _udp(ctx, addresses[0], port, f"{options.text('udp-data')}\n", timeout_s)
    return await _tcp(ctx, addresses, port, timeout_s)


async def _tcp(
    ctx: ContainerContext, addresses: list[str], port: int, timeout_s: float | None
) -> str:
    try:
        async with asyncio.timeout(timeout_s):
            _, writer = await connect_first(
                addresses, lambda address: ctx.network.open_connection(address, port), FALLBACK_S
            )
    except OSError as error:
        if isinstance(error, TimeoutError):
            return "TIMEOUT"
        if linux.errno_of(error) == linux.ECONNREFUSED:
            return "REFUSED"
        return f"OTHER: dial tcp {join_host_port(addresses[0], port)}: {connect_reason(error)}"
    writer.close()
    return ""


async def _udp(
    ctx: ContainerContext, address: str, port: int, data: str, timeout_s: float | None
) -> str:
    try:
        await exchange_datagram(ctx, address, port, data.encode(), timeout_s)
    except OSError as error:
        if isinstance(error, TimeoutError):
            return f"TIMEOUT: read udp {join_host_port(address, port)}: i/o timeout"
        kind = "REFUSED" if linux.errno_of(error) == linux.ECONNREFUSED else "UNKNOWN"
        return f"{kind}: read udp {join_host_port(address, port)}: read: {os_reason(error)}"
    return ""
