"""The tap device, which exchanges frames with a program.

Transmitted frames go to the attached program one by one, as with /dev/net/tun, and frames that the
program writes are received.  Without a program, the device drops what it should transmit.  A
program that discards a frame can return a Drop, which counters and traces then show.  Any other
result is ignored.
"""

from __future__ import annotations

import itertools
import operator
from typing import TYPE_CHECKING, ClassVar, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.base import Device
from podwire.emulator.net.stack.devices.tunnel import MAX_NESTED, dead_loop
from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire.ethernet import HEADER_LEN, IP_ETHERTYPES, Frame

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_HEADER: Final = slice(0, HEADER_LEN)


class Tap(Device):
    """An Ethernet device whose other end is a program."""

    kind: ClassVar[str] = "tap"
    reports_carrier: ClassVar[bool] = True
    qdisc: ClassVar[str] = "fq_codel"

    _program: Callable[[bytes], object] | None = None
    # Set by a program that encapsulates frames: returns those in a datagram that it has sent to an
    # address, or None for any other datagram.
    frames_in: Callable[[bytes, tuple[str, int]], list[bytes] | None] | None = None

    @property
    def carrier(self) -> bool:
        """A program is attached."""
        return self.up and self._program is not None

    def attach(self, program: Callable[[bytes], object] | None) -> None:
        """Send frames to ``program``, replacing the previous one; None detaches it."""
        self._program = program
        if self.master is not None:
            self.master.port_changed()
        self.ns.link_table.update_ipv6(self)
        self.ns.kernel.invalidate_flows()

    def write(self, *frames: bytes) -> None:
        """Receive frames from the program; consecutive TCP segments are joined, as GRO does.

        Raises UsageError for a truncated header, like EINVAL of write(2).
        """
        short = next((frame for frame in frames if len(frame) < HEADER_LEN), None)
        if short is not None:
            raise UsageError(f"{self.name}: truncated header in a frame of {len(short)} bytes")
        kernel = self.ns.kernel
        kernel.enter()
        try:
            for header, group in itertools.groupby(frames, operator.itemgetter(_HEADER)):
                packets = [frame[HEADER_LEN:] for frame in group]
                dst, src, ethertype, _ = Frame.parse(header)
                if ethertype not in IP_ETHERTYPES:
                    joined = [(data, 0) for data in packets]
                else:
                    joined = gso.coalesce(packets)
                for data, gso_size in joined:
                    skb = Skb(dst, src, ethertype, data, gso_size=gso_size)
                    if kernel.tracer is not None and ethertype in IP_ETHERTYPES:
                        skb.trace = kernel.tracer.match(data)
                    self.receive(skb)
        finally:
            kernel.leave()

    def send_outer(
        self,
        take: Callable[[], Sequence[tuple[bytes, tuple[str, int]]]],
        send: Callable[[bytes, tuple[str, int]], None],
    ) -> None:
        """Send the datagrams in which the program has encapsulated this device's frames.

        If their route leads back to this device, ``take`` returns further ones.  These count as
        nested tunnels, so that the loop ends as it does with a tunnel in the kernel.
        """
        kernel = self.ns.kernel
        outer_depth, outer_batch = kernel.nested_tunnels, kernel.after_batch
        after_batch = kernel.after_batch = []
        try:
            while datagrams := take():
                kernel.nested_tunnels += 1
                for datagram, address in datagrams:
                    send(datagram, address)
        finally:
            kernel.nested_tunnels, kernel.after_batch = outer_depth, outer_batch
            for flush in after_batch:
                flush()

    def _xmit(self, skb: Skb) -> Drop | None:
        if skb.flow is not None:
            # The program sees every frame.
            skb.flow.cacheable = False
        program = self._program
        if program is None:
            return Drop(DropReason.DEVICE_DOWN, f"no program has opened {self.name}")
        kernel = self.ns.kernel
        if kernel.nested_tunnels >= MAX_NESTED:
            return dead_loop(self)
        sandbox = kernel.sandbox
        if sandbox is not None:
            return sandbox.world.captured(self, skb.frame())
        if not skb.gso_size:
            result = program(skb.frame())
            return result if isinstance(result, Drop) else None
        header = skb.dst + skb.src + skb.ethertype.to_bytes(2, "big")
        for data in gso.outer_segments(skb.data, skb.gso_size):
            result = program(header + data)
            if isinstance(result, Drop):
                return result
        return None
