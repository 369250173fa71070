"""tracepath, of iputils: the hops of a path and its MTU."""

from __future__ import annotations

import errno
import itertools
from typing import Final

from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.stack.sock.errors import PacketTooLongError
from podwire.emulator.net.wire import icmpv4, ipv4, udp
from podwire.emulator.userland.shell.commands.net.probes import HEADERS, Prober, Reply, host_names
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax

SYNTAX: Final = Syntax("4 b l= m= n p=", missing="6 V", most=1)
FIRST_PORT: Final = 44444
ATTEMPTS: Final = 3
_HOST_COLUMN: Final = 52
_MARKS: Final = {icmpv4.PORT: "reached", icmpv4.PROTOCOL: "!P", 0: "!N", 6: "!N", 9: "!N"}


async def tracepath(ctx: ShellContext, argv: list[str]) -> int:
    """Print each hop, and each place where the MTU becomes smaller."""
    args = SYNTAX.parse(argv)
    if not args.operands:
        ctx.err(f"{COMMAND.usage}\n")
        return 1
    try:
        address = parse_ip(await resolve(ctx, args.operands[0], version=4 if "4" in args else 0))
    except ResolveError:
        raise OptionError(f"{args.operands[0]}: Name or service not known") from None
    path = _Path(ctx, args, address)
    for ttl in range(1, args.number("m", 30, most=255) + 1):
        if await path.ends_at(ttl):
            break
        await ctx.stdout.drain()
    else:
        ctx.out(f"     Too many hops: pmtu {path.mtu}\n")
    ctx.out(f"     Resume: pmtu {path.mtu} {path.hops}\n")
    return 0


class _Path:
    def __init__(self, ctx: ShellContext, args: Arguments, address: int) -> None:
        self._ctx = ctx
        self._prober = Prober(ctx, address, udp.PROTO, 1.0, dont_fragment=True)
        self._ports = itertools.count(args.number("p", FIRST_PORT, 1, 65535))
        self._names = {} if "n" in args and "b" not in args else host_names(ctx)
        self._shows_both = "b" in args
        self.mtu = args.number("l", ipv4.MAX_LENGTH, HEADERS + 1, ipv4.MAX_LENGTH)
        self.hops = ""

    async def ends_at(self, ttl: int) -> bool:
        """Probe one hop, again after each change of the MTU; True if the trace is complete."""
        lost = 0
        while lost < ATTEMPTS:
            before = self.mtu
            try:
                reply = await self._probe(ttl)
            except OSError:
                self._ctx.out(f"{ttl:2d}:  send failed\n")
                return True
            if reply is None:
                lost += 1
                continue
            is_too_big = (reply.icmp_type, reply.code) == (icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED)
            self._print(ttl, reply, is_too_big)
            if is_too_big and HEADERS < reply.mtu < self.mtu:
                self.mtu = reply.mtu
            if self.mtu == before:
                return reply.final
            lost = 0
        self._ctx.out(f"{ttl:2d}:  no reply\n")
        return False

    async def _probe(self, ttl: int) -> Reply | None:
        while True:
            try:
                return await self._prober.probe(ttl, next(self._ports) & 0xFFFF, self.mtu)
            except PacketTooLongError as error:
                if not HEADERS < error.mtu < self.mtu:
                    raise OSError(errno.EMSGSIZE, "Message too long") from None
                self.mtu = error.mtu
                self._ctx.out(f"{ttl:2d}?: {'[LOCALHOST]':32} pmtu {self.mtu}\n")

    def _print(self, ttl: int, reply: Reply, is_too_big: bool) -> None:
        if not reply.icmp_type:
            self._ctx.out(f"{ttl:2d}?: reply received 8)\n")
            return
        # The sender's initial TTL is taken to be the next usual one.
        back = next(first for first in (64, 128, 255) if reply.ttl <= first) + 1 - reply.ttl
        if not reply.final:
            note = "" if back == ttl else f"asymm {back:2d} "
        else:
            note = f"pmtu {reply.mtu}" if is_too_big else _MARKS.get(reply.code, "!H")
        if note == "reached":
            self.hops = f"hops {ttl} back {back} "
        address = format_ip(reply.source)
        host = self._names.get(reply.source, address) + (f" ({address})" * self._shows_both)
        self._ctx.out(f"{ttl:2d}:  {host:{_HOST_COLUMN - 1}} {reply.rtt_ms:7.3f}ms {note}\n")


COMMAND: Final = Command(
    tracepath, usage="\nUsage\n  tracepath [options] <destination>", interruptible=True
)
