"""tracepath, of iputils: the hops of a path and its MTU."""

from __future__ import annotations

import itertools
from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.net.addr import ip_version
from podwire.emulator.net.stack.packet import IcmpError
from podwire.emulator.net.stack.sock.errors import PacketTooLongError
from podwire.emulator.net.wire import ipv4, udp
from podwire.emulator.userland.shell.commands.net.probes import (
    Prober,
    Reply,
    Target,
    find_target,
    host_names,
    routed,
)
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import ResolveError, version_of
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax

SYNTAX: Final = Syntax("4 6 b l= m= n p=", missing="V", most=1)
FIRST_PORT: Final = 44444
ATTEMPTS: Final = 3
_HOST_COLUMN: Final = 52
# By IP version: the first size of a probe, and the notes for codes of "destination unreachable".
_FIRST_MTU: Final = {4: ipv4.MAX_LENGTH, 6: 128000}
_MARKS: Final = {
    4: {3: "reached", 2: "!P", 0: "!N", 6: "!N", 9: "!N"},
    6: {4: "reached", 0: "!N", 1: "!A", 5: "!A", 6: "!A"},
}


async def tracepath(ctx: ShellContext, argv: list[str]) -> int:
    """Print each hop, and each place where the MTU becomes smaller."""
    args = SYNTAX.parse(argv)
    if not args.operands:
        ctx.err(f"{COMMAND.usage}\n")
        return 1
    try:
        target = await find_target(ctx, args.operands[0], version_of(args.flags))
    except ResolveError as error:
        raise OptionError(f"{args.operands[0]}: {error}") from None
    path = _Path(ctx, args, routed(ctx, target))
    for ttl in range(1, args.number("m", 30, most=255) + 1):
        if await path.ends_at(ttl):
            break
        await ctx.stdout.drain()
    else:
        ctx.out(f"     Too many hops: pmtu {path.mtu}\n")
    ctx.out(f"     Resume: pmtu {path.mtu} {path.hops}\n")
    return 0


class _Path:
    def __init__(self, ctx: ShellContext, args: Arguments, target: Target) -> None:
        self._ctx = ctx
        self._prober = Prober(ctx, target, udp.PROTO, 1.0, dont_fragment=True)
        self._ports = itertools.count(args.number("p", FIRST_PORT, 1, 65535))
        self._names = {} if "n" in args and "b" not in args else host_names(ctx)
        self._shows_both = "b" in args
        self._version, self._headers = ip_version(target.ip), target.headers
        most = _FIRST_MTU[self._version]
        self.mtu = args.number("l", most, self._headers + 1, most)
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
            is_too_big = reply.is_error(IcmpError.TOO_BIG)
            self._print(ttl, reply, is_too_big)
            if is_too_big and self._headers < reply.mtu < self.mtu:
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
                if not self._headers < error.mtu < self.mtu:
                    raise linux.error(linux.EMSGSIZE) from None
                self.mtu = error.mtu
                # Only IPv6 returns the probe, with its time, along with a local error.
                elapsed = f"{0:7.3f}ms " if self._version == 6 else ""
                self._ctx.out(f"{ttl:2d}?: {'[LOCALHOST]':32} {elapsed}pmtu {self.mtu}\n")

    def _print(self, ttl: int, reply: Reply, is_too_big: bool) -> None:
        if not reply.icmp_type:
            self._ctx.out(f"{ttl:2d}?: reply received 8)\n")
            return
        # The sender's initial TTL is taken to be the next usual one.
        back = next(first for first in (64, 128, 255) if reply.ttl <= first) + 1 - reply.ttl
        if not reply.final:
            note = "" if back == ttl else f"asymm {back:2d} "
        elif is_too_big:
            note = f"pmtu {reply.mtu}"
        else:
            note = _MARKS[self._version].get(reply.code, "!H")
        if note == "reached":
            self.hops = f"hops {ttl} back {back} "
        address = str(Target(reply.source, reply.device))
        host = self._names.get(reply.source, address) + (f" ({address})" * self._shows_both)
        self._ctx.out(f"{ttl:2d}:  {host:{_HOST_COLUMN - 1}} {reply.rtt_ms:7.3f}ms {note}\n")


COMMAND: Final = Command(
    tracepath, usage="\nUsage\n  tracepath [options] <destination>", interruptible=True
)
