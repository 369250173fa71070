"""arping, with the output of iputils: ARP requests, duplicate detection and gratuitous ARP."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import BROADCAST_MAC, format_ip, format_mac, parse_ip
from podwire.emulator.net.wire.arp import REPLY, REQUEST, Arp
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device

USAGE: Final = """
Usage:
  arping [options] <destination>

Options:
  -f            quit on first reply
  -q            be quiet
  -b            keep on broadcasting, do not unicast
  -D            duplicate address detection mode
  -U            unsolicited ARP mode, update your neighbours
  -A            ARP answer mode, update your neighbours
  -c <count>    how many packets to send
  -w <timeout>  how long to wait for a reply
  -i <interval> set interval between packets (default: 1 second)
  -I <device>   which ethernet device to use
  -s <source>   source IP address
  <destination> DNS name or IP address

For more details see arping(8).
"""
SYNTAX: Final = Syntax("f q b D U A c= w= i= I= s=", missing="V", most=1, status=2)
_MAX_DIGITS: Final = 9


@dataclass(slots=True)
class _Options:
    """The command line; a ``count`` or ``deadline_s`` of 0 means no limit."""

    host: str = ""
    flags: set[str] = field(default_factory=set)
    count: int = 0
    deadline_s: int = 0
    interval_s: int = 1
    device: str = ""
    source: str = ""

    @property
    def is_unsolicited(self) -> bool:
        return not self.flags.isdisjoint("UA")


def _parse(argv: list[str]) -> _Options | None:
    """Return the options, or None for wrong usage; raise UsageError for an invalid number."""
    args = SYNTAX.parse(argv)
    options = _Options("".join(args.operands))
    for letter, value in args.options:
        if letter in "fqbDUA":
            options.flags.add(letter)
        elif not value:
            return None
        elif letter == "I":
            options.device = value
        elif letter == "s":
            options.source = value
        else:
            is_number = value.isascii() and value.isdigit() and len(value) <= _MAX_DIGITS
            if not is_number or (letter != "w" and not int(value)):
                raise UsageError(f"invalid argument: '{value}'")
            name = {"c": "count", "w": "deadline_s", "i": "interval_s"}[letter]
            setattr(options, name, int(value))
    return options if options.host else None


async def arping(ctx: ShellContext, argv: list[str]) -> int:
    """Return 0 after a reply, 1 without one and 2 for errors; -D swaps 0 and 1."""
    try:
        options = _parse(argv)
        if options is None:
            ctx.err(USAGE)
            return 2
        try:
            target = parse_ip(await resolve(ctx, options.host, version=4))
        except ResolveError:
            raise UsageError(f"{options.host}: Name or service not known") from None
        device = _device(ctx, options.device, target)
        if not device.up or not device.arp:
            ctx.out(f'Interface "{device.name}" is {"not ARPable" if device.up else "down"}\n')
            return 2
        source = _source(ctx, options, device, target)
    except UsageError as error:
        ctx.err(f"arping: {error}\n")
        return 2
    return await _Session(ctx, options, device, source, target).run()


def _device(ctx: ShellContext, name: str, target: int) -> Device:
    """Return the named device, or the one that has the address or the route to it."""
    if not name:
        route = ctx.ns.route_output(target)
        if route is None or not route.dev:
            raise UsageError("Suitable device could not be determined. Please, use option -I.")
        name = route.dev
    if name not in ctx.ns.devices:
        raise UsageError(f"Device {name} not available.")
    return ctx.ns.devices[name]


def _source(ctx: ShellContext, options: _Options, device: Device, target: int) -> int:
    if options.source or options.is_unsolicited:
        try:
            source = parse_ip(options.source) if options.source else target
        except UsageError:
            raise UsageError(f"invalid source {options.source}") from None
        if source and not ctx.ns.is_local(source):
            raise UsageError("bind: Cannot assign requested address")
        return source
    if "D" in options.flags:
        return 0
    selected = ctx.ns.select_address(device, target)
    if selected is None:
        raise UsageError("no source address in not-DAD mode")
    return selected


class _Session:
    """Sends the probes of one command, and reports the responses."""

    def __init__(
        self, ctx: ShellContext, options: _Options, device: Device, source: int, target: int
    ) -> None:
        self._ctx = ctx
        self._options = options
        self._device = device
        self._source = source
        self._target = target
        self._to = BROADCAST_MAC
        self._sent = self._broadcasts = self._received = 0
        self._sent_at = 0.0
        self._done = asyncio.Event()

    async def run(self) -> int:
        options, layer = self._options, self._ctx.ns.arp
        addresses = f"{format_ip(self._target)} from {format_ip(self._source)}"
        self._print(f"ARPING {addresses} {self._device.name}\n")
        layer.listeners += (self._receive,)
        try:
            with contextlib.suppress(TimeoutError):
                async with (
                    asyncio.timeout(options.deadline_s or None),
                    asyncio.TaskGroup() as group,
                ):
                    tasks = [
                        group.create_task(self._send_all(), name="arping.send"),
                        group.create_task(self._watch_interrupt(), name="arping.interrupt"),
                    ]
                    await self._done.wait()
                    for task in tasks:
                        task.cancel()
        finally:
            layer.listeners = tuple(each for each in layer.listeners if each != self._receive)
        self._print(f"Sent {self._sent} probes ({self._broadcasts} broadcast(s))\n")
        self._print(f"Received {self._received} response(s)\n")
        if "D" in options.flags:
            return 1 if self._received else 0
        needs_all = options.deadline_s and options.count and "f" not in options.flags
        needed = options.count if needs_all else 1
        return 0 if options.is_unsolicited or self._received >= needed else 1

    async def _send_all(self) -> None:
        options, device = self._options, self._device
        # With a deadline, -c counts responses.
        counts_responses = options.deadline_s and not options.is_unsolicited
        while not options.count or self._sent < options.count or counts_responses:
            if "A" in options.flags:
                message = Arp(REPLY, device.mac, self._source, device.mac, self._target)
            else:
                message = Arp(REQUEST, device.mac, self._source, self._to, self._target)
            self._sent += 1
            self._broadcasts += self._to == BROADCAST_MAC
            self._sent_at = self._ctx.clock.monotonic()
            self._ctx.ns.arp.send(device, self._to, message)
            await self._ctx.stdout.drain()
            await asyncio.sleep(options.interval_s)
        self._done.set()

    async def _watch_interrupt(self) -> None:
        await self._ctx.interrupt.wait()
        self._done.set()

    def _receive(self, device: Device, to: bytes, message: Arp) -> None:
        options = self._options
        if device is not self._device or message.sender_ip != self._target or self._done.is_set():
            return
        if "D" in options.flags:
            if message.sender_mac == device.mac or self._source not in (0, message.target_ip):
                return
        elif (message.target_ip, message.target_mac) != (self._source, device.mac):
            return
        self._received += 1
        kind = "Unicast" if to == device.mac else "Broadcast"
        kind += " reply" if message.op == REPLY else " request"
        sender = f"{format_ip(self._target)} [{format_mac(message.sender_mac).upper()}]"
        rtt_ms = (self._ctx.clock.monotonic() - self._sent_at) * 1000
        self._print(f"{kind} from {sender}  {rtt_ms:.3f}ms\n")
        has_all = options.deadline_s and self._received == options.count
        if has_all or not options.flags.isdisjoint("fD"):
            self._done.set()
        elif "b" not in options.flags:
            self._to = message.sender_mac

    def _print(self, text: str) -> None:
        if "q" not in self._options.flags:
            self._ctx.out(text)


COMMAND: Final = Command(arping, usage=USAGE, in_images=("netshoot",))
