"""tracepath, of iputils: the path and its MTU, one probe a hop."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.userland.shell.commands.net.traceroute import Prober, parse_options
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.names import ResolveError, resolve


async def tracepath(ctx: ShellContext, argv: list[str]) -> int:
    """Print each hop."""
    try:
        options = parse_options(argv)
        options.queries = 1
        if not options.host:
            raise UsageError(COMMAND.usage)
        address = await resolve(ctx, options.host)
    except ResolveError:
        ctx.err(f"tracepath: {options.host}: Name or service not known\n")
        return 1
    except UsageError as error:
        ctx.err(f"{error}\n")
        return 1
    options.wait_s = 1.0
    prober = Prober(ctx, options, address)
    mtu = _first_mtu(ctx, address)
    ctx.out(f" 1?: [LOCALHOST]{'':22}pmtu {mtu}\n")
    for ttl in range(1, options.max_ttl + 1):
        try:
            reply = await prober.probe(ttl, ttl)
        except OSError as error:
            ctx.err(f"tracepath: {os_error_text(error)}\n")
            return 1
        if reply is None:
            ctx.out(f"{ttl:2d}:  no reply\n")
            continue
        source = format_ip(reply.source)
        reached = " reached" if reply.final and not reply.mark else ""
        ctx.out(f"{ttl:2d}:  {source:<45} {reply.rtt_ms:.3f}ms {reply.mark}{reached}".rstrip())
        ctx.out("\n")
        if reply.final:
            ctx.out(f"     Resume: pmtu {mtu} hops {ttl} back {ttl} \n")
            return 0
    ctx.out(f"     Too many hops: pmtu {mtu}\n     Resume: pmtu {mtu} \n")
    return 0


def _first_mtu(ctx: ShellContext, address: str) -> int:
    route = ctx.ns.route_output(parse_ip(address))
    links = {link.name: link.mtu for link in ctx.ns.links()}
    return links.get(route.dev, 1500) if route is not None else 65535


COMMAND: Final = Command(tracepath, usage="\nUsage\n  tracepath [options] <destination>")
