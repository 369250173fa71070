"""Bare kernels on a simulated segment, for tests of one daemon."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.sim import segment
from podwire.emulator.net.sim.segment import SimTransport
from podwire.emulator.net.stack.devices.underlay import Underlay

if TYPE_CHECKING:
    from podwire.emulator.net.sim.host import SimHost
    from podwire.emulator.net.sim.world import World
    from podwire.emulator.net.stack.kernel import Kernel


class Segment(segment.Segment):
    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._plugged: dict[str, tuple[int, Underlay, SimTransport]] = {}

    def plug(self, host: SimHost, kernel: Kernel, ip: int, dev: str = "eth0") -> None:
        """Run a kernel that has no peer discovery, as a peer of all others that were plugged in."""
        self.unplug(host)
        device = kernel.root.device(dev)
        assert isinstance(device, Underlay)
        transport = SimTransport(self, host, kernel, device, format_ip(ip))
        for other_ip, other_device, other in self._plugged.values():
            transport.set_peer(other_ip, format_ip(other_ip), mac=other_device.mac)
            other.set_peer(ip, format_ip(ip), mac=device.mac)
        self._plugged[host.name] = (ip, device, transport)
        transport.bind()

    def unplug(self, host: SimHost) -> None:
        """Disconnect a host and stop its kernel's timers."""
        if found := self._plugged.pop(host.name, None):
            found[2].unbind()
