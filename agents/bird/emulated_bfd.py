"""BFD over a machine's emulated network, where its firewall and broken links stop it."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.bfd_sessions import SOURCE_PORTS, TTL, BfdSessions
from podwire.agents.bird.core.events import BfdWanted
from podwire.agents.bird.core.monitoring.bfd import MULTIHOP_PORT, SINGLE_HOP_PORT
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import V6, format_ip
from podwire.emulator.net.aio.stack_transport import endpoint_of

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Callable

    from podwire.agents.bird.core.events import Event
    from podwire.emulator.host.gate import Gate
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.stack.sock.udp import UdpSocket

_PORTS: Final = {False: SINGLE_HOP_PORT, True: MULTIHOP_PORT}


class EmulatedBfd(BfdSessions):
    """Uses single-hop BFD with every neighbor on a link, so that both ends agree."""

    def __init__(
        self,
        network: StackNetwork,
        rng: random.Random,
        log: logging.Logger,
        *,
        on_down: Callable[[int], None],
        interface_to: Callable[[int], str],
        gate: Gate | None = None,
        describe: Callable[[int], str] = format_ip,
        version: int = 4,
    ) -> None:
        super().__init__(rng, log, on_down, gate, describe, interface_to)
        self._bind = network.sockets.udp_bind
        self._version = version
        self._listeners: dict[bool, UdpSocket] = {}
        # Our address for each neighbor, and the socket that sends from each such address.
        self._sources: dict[int, int] = {}
        self._senders: dict[int, UdpSocket] = {}
        self._is_read_due = False

    def start(self) -> None:
        """Open the sockets; UsageError if a port is taken."""
        for multihop, port in _PORTS.items():
            try:
                listener = self._listeners[multihop] = self._listen(port)
            except OSError as error:
                self.close()
                raise UsageError(f"BFD cannot listen on port {port}: {error.strerror}") from None
            listener.notify = self._read_soon

    def _listen(self, port: int) -> UdpSocket:
        return self._bind(0, port) if self._version == 4 else self._bind(V6, port, v6only=True)

    def close(self) -> None:
        """Close the sockets."""
        super().close()
        for sock in (*self._listeners.values(), *self._senders.values()):
            sock.close()
        self._listeners, self._senders = {}, {}

    def event(self, event: Event) -> None:
        """Handle the speaker's requests; other events are ignored."""
        if isinstance(event, BfdWanted):
            self._sources[event.neighbor] = event.source_address
            event = dataclasses.replace(event, multihop=not self._interface_to(event.neighbor))
        super().event(event)

    def _read_soon(self) -> None:
        # The kernel is still handling the packet.
        if not self._is_read_due:
            self._is_read_due = True
            asyncio.get_running_loop().call_soon(self._readable)

    def _read_all(self) -> None:
        self._is_read_due = False
        now = asyncio.get_running_loop().time()
        for multihop, listener in self._listeners.items():
            while (datagram := listener.receive()) is not None:
                if multihop or datagram.ttl == TTL:
                    self._received(datagram.data, datagram.source.ip, multihop, now)

    def _send(self, neighbor: int, multihop: bool, data: bytes) -> None:
        source = self._sources[neighbor]
        # Any error is a lost packet, which is what BFD detects.
        with contextlib.suppress(OSError):
            if source not in self._senders:
                self._senders[source] = self._bind(source, self._rng.choice(SOURCE_PORTS))
            target = endpoint_of((format_ip(neighbor), _PORTS[multihop]))
            self._senders[source].send(data, target, ttl=TTL)
