"""Learned and permanent forwarding entries of bridges and vxlan devices."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.skb import Skb
    from podwire.emulator.net.stack.timers import Timer

# Entries learned by one device; more are not learned, their frames are flooded.  Linux has no bound
# by default (fdb_max_learned, vxlan maxaddr).  Weave's bridge learns every pod of the cluster: up
# to 110 on each of 200 nodes.
MAX_LEARNED: Final = 65536
# VTEPs of one flood list, one for each node; Linux has no limit.
MAX_REMOTES: Final = 4096
AGEING_S: Final = 300  # BR_DEFAULT_AGEING_TIME, and vxlan's FDB_AGE_DEFAULT


class FdbEntry:
    """Where frames for ``mac`` go: a bridge port, or for a vxlan device the VTEP ``dst``.

    ``local`` marks a bridge's own addresses, ``permanent`` entries set by hand.
    """

    __slots__ = ("dst", "local", "mac", "more", "permanent", "port", "static", "updated_at")

    def __init__(
        self,
        mac: bytes,
        *,
        port: Device | None = None,
        dst: int = 0,
        permanent: bool = False,
        local: bool = False,
        now: float = 0.0,
    ) -> None:
        self.mac = mac
        self.port = port
        self.dst = dst
        # Further VTEPs of a flood list.
        self.more: tuple[int, ...] = ()
        self.static = False
        self.permanent = permanent
        self.local = local
        self.updated_at = now


class Fdb:
    """One device's entries by MAC: learned ones age, permanent and local ones stay."""

    __slots__ = ("_kernel", "_timer", "ageing_s", "entries")

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._timer: Timer | None = None
        self.ageing_s = float(AGEING_S)
        self.entries: dict[bytes, FdbEntry] = {}

    def learn(self, skb: Skb, *, port: Device | None = None, dst: int = 0) -> None:
        """Note that the sender of a frame is behind ``port`` or the VTEP ``dst``."""
        mac = skb.src
        if mac[0] & 1:
            return
        kernel = self._kernel
        now = kernel.clock()
        entry = self.entries.get(mac)
        if kernel.sandbox is not None:
            if entry is None:
                kernel.sandbox.learn_station(self, FdbEntry(mac, port=port, dst=dst, now=now))
            return
        if entry is None:
            if len(self.entries) >= MAX_LEARNED:
                detail = f"{MAX_LEARNED} entries; frames to other addresses are flooded"
                kernel.on_table_full(
                    "forwarding database", f"forwarding database is full: {detail}"
                )
                return
            entry = self.entries[mac] = FdbEntry(mac, port=port, dst=dst, now=now)
            kernel.invalidate_flows()
            if self._timer is None:
                self._timer = kernel.timers.at(now + self.ageing_s, self._age)
        elif not (entry.local or entry.permanent) and (entry.port is not port or entry.dst != dst):
            entry.port, entry.dst = port, dst
            kernel.invalidate_flows()
        entry.updated_at = now
        if skb.flow is not None:
            skb.flow.fdb_entries.append(entry)

    def _age(self) -> None:
        """Forget what has not been seen for ``ageing_s``."""
        now = self._kernel.clock()
        learned = [e for e in self.entries.values() if not e.permanent and not e.local]
        seen_at = None
        for entry in learned:
            if entry.updated_at + self.ageing_s <= now:
                del self.entries[entry.mac]
                self._kernel.invalidate_flows()
            elif seen_at is None or entry.updated_at < seen_at:
                seen_at = entry.updated_at
        self._timer = None
        if seen_at is not None:
            self._timer = self._kernel.timers.at(seen_at + self.ageing_s, self._age)

    def close(self) -> None:
        """Stop ageing; the device is removed."""
        if self._timer is not None:
            self._timer.cancel()
