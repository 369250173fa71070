"""The link transport of virtual time: datagrams between NICs cross the simulated fabric."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.link import (
    CARRIER_PORT,
    SOURCE_PORTS,
    VXLAN_PORT,
    LinkCounters,
    PeerTable,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.aio.kernel_driver import TimedKernel
    from podwire.emulator.net.link import Address, LinkDevice
    from podwire.emulator.net.sim.host import SimHost
    from podwire.emulator.net.sim.world import World
    from podwire.emulator.net.stack.devices.underlay import Egress

# VXLAN's first source port: the start of the dynamic range that RFC 7348 recommends.
FIRST_SOURCE_PORT: Final = 49152


class Segment:
    """The underlay of one simulated cluster: its started transports, by host and port."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.bound: dict[Address, SimTransport] = {}


class SimTransport(PeerTable):
    """A ``LinkTransport`` on the simulated host ``machine``; the rest is as in ``UnderlayDriver``.

    ``host`` only identifies the transport within ``segment``: the fabric need not know it.
    """

    # As many as a node's process has.  With Linux's default range, each connection would get its
    # own outer connection, and none could use the flow cache's shared entries.
    source_ports = (FIRST_SOURCE_PORT, FIRST_SOURCE_PORT + SOURCE_PORTS - 1)

    def __init__(
        self,
        segment: Segment,
        machine: SimHost,
        kernel: TimedKernel,
        device: LinkDevice,
        host: str,
        *,
        vxlan_port: int = VXLAN_PORT,
        carrier_port: int = CARRIER_PORT,
        shared_host: bool = False,
        on_unknown_source: Callable[[Address, bytes], None] | None = None,
    ) -> None:
        super().__init__(device, shared_host, on_unknown_source)
        self.vxlan_port = vxlan_port
        self.carrier_port = carrier_port
        self._segment = segment
        self._machine = machine
        # Datagrams of both kinds are sent to and from this address.
        self._address = (host, carrier_port)
        self._driver = KernelDriver(kernel, loop=segment.world.loop, drain=self._send_egress)
        self._sent = 0
        self._received = 0

    async def start(self) -> None:
        """See ``LinkTransport``."""
        self.bind()

    async def close(self) -> None:
        """See ``LinkTransport``."""
        self.unbind()

    def bind(self) -> None:
        """``start``, for synchronous callers."""
        if self._segment.bound.setdefault(self._address, self) is not self:
            raise linux.error(linux.EADDRINUSE)
        self._driver.start()

    def unbind(self) -> None:
        """``close``, for synchronous callers."""
        self._driver.stop()
        if self._segment.bound.get(self._address) is self:
            del self._segment.bound[self._address]

    def counters(self) -> LinkCounters:
        """See ``LinkTransport``."""
        unknown = self._unknown_sent, self._unknown_received
        return LinkCounters(self._sent, self._received, 0, *unknown, "")

    def flush(self) -> None:
        """See ``LinkTransport``."""
        self._driver.run()

    def _send_egress(self) -> None:
        egress = self._device.egress
        pending: list[Egress] = list(egress)
        egress.clear()
        for item in pending:
            peer = self._peers.get(item.dst_ip)
            if peer is None:
                self._unknown_sent += 1
                continue
            self._sent += _datagrams(item)
            if receiver := self._segment.bound.get(peer.carrier):
                deliver = partial(self._deliver, peer.carrier, item)
                to, size = receiver._machine.address, len(item.payload)
                self._segment.world.fabric.send(self._machine, to, size, item.kind, deliver)

    def _deliver(self, to: Address, item: Egress, host: SimHost) -> None:
        # The receiver would learn a removed machine again, at the address of its successor.
        if not self._machine.is_removed and (receiver := self._segment.bound.get(to)):
            receiver._receive(self._address, item)

    def _receive(self, source: Address, item: Egress) -> None:
        self._received += _datagrams(item)
        ip = self._origins.get(source if self._shared else source[0])
        if ip is None and item.kind != "vxlan":
            ip = self._discover(source, item.payload)
        if ip is None:
            self._unknown_received += 1
        elif item.kind == "vxlan":
            self._device.receive_vxlan(ip, item.src_port, item.payload, item.segment_size)
        else:
            self._device.receive_carrier(item.payload, item.segment_size, ip)
        self._driver.wake()


def _datagrams(item: Egress) -> int:
    return -(-len(item.payload) // item.segment_size) if item.segment_size else 1
