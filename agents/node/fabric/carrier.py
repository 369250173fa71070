"""The carrier of a link between two machines: a NIC has none while the other end is down."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import ZERO_MAC
from podwire.emulator.net.stack.devices.underlay import ETHERTYPE_CARRIER
from podwire.emulator.net.wire.ethernet import Frame

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.underlay import Underlay

# While either end is down, both repeat their state: the other may have hung or restarted.
REPEAT_S: Final = 1.0


class Carrier:
    """A ``Cable``.  Its frames say whether the sender is up, and whether it has a signal."""

    def __init__(self, nic: Underlay, peer: int) -> None:
        self._nic = nic
        self._peer = peer
        self._was_up = nic.up
        self._is_repeating = False

    def changed(self) -> None:
        """See ``Cable``."""
        if self._nic.up != self._was_up:
            self._was_up = self._nic.up
            self._send()
            self._repeat_later()

    def receive(self, payload: bytes) -> None:
        """See ``Cable``."""
        if len(payload) < 2:
            return
        nic = self._nic
        # A third machine, such as the laptop, implies a switch.
        others = len(nic.table.peers) - len(nic.table.servers)
        has_signal = bool(payload[0]) or others > 1
        if has_signal != nic.has_signal:
            nic.has_signal = has_signal
            nic.ns.link_table.update_ipv6(nic)
            if not has_signal:
                nic.ns.neigh.flush_device(nic, keeps_permanent=True)
            if nic.master is not None:
                nic.master.port_changed()
            nic.ns.kernel.invalidate_flows()
            self._repeat_later()
        if bool(payload[1]) != nic.up and others == 1:
            self._send()

    def _send(self) -> None:
        nic = self._nic
        frame = Frame(ZERO_MAC, nic.mac, ETHERTYPE_CARRIER, bytes([nic.up, nic.has_signal]))
        nic.send_to_switch(frame, [self._peer])

    def _repeat_later(self) -> None:
        if not (self._is_repeating or self._nic.carrier):
            self._is_repeating, kernel = True, self._nic.ns.kernel
            kernel.timers.at(kernel.clock() + REPEAT_S, self._repeat)

    def _repeat(self) -> None:
        self._is_repeating = False
        self._send()
        self._repeat_later()
