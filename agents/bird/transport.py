"""One TCP connection of the BGP daemon, as an asyncio protocol; no decisions."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, Protocol, cast

from podwire.agents.bird.tcp import reason_of

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from podwire.agents.bird.core.speaker import Speaker
    from podwire.emulator.host.gate import Gate

# The longest wait for a peer to take the last message.
CLOSE_S: Final = 5.0
# The send buffer beyond which routes wait as keys, not as bytes; BIRD has 64 KiB per socket.
HIGH_WATER: Final = 1 << 20
# The most that one read receives: about 50,000 prefixes, 10 ms of work.
READ_SIZE: Final = 256 * 1024


class TcpConnectionOwner(Protocol):
    """The state and callbacks of the daemon that a TCP connection needs."""

    speaker: Speaker
    gate: Gate

    def do(self, what: Callable[[], object]) -> None:
        """Pass an input to the core and handle its output."""

    def do_now(self, what: Callable[[], object]) -> None:
        """Like ``do``, but a paused daemon delays only the output."""

    def accepted(self, tcp: TcpConnection, host: str) -> int | None:
        """A connection from a host address was accepted: its number in the core, or None."""

    def is_pending(self, tcp: TcpConnection) -> bool:
        """True while the connection waits for its peer's configuration."""

    def gone(self, tcp: TcpConnection, number: int | None) -> None:
        """The connection has ended."""


class TcpConnection(asyncio.Protocol):
    """A connection that was dialled (``number`` is the core's) or accepted (None)."""

    def __init__(
        self, owner: TcpConnectionOwner, number: int | None, *, is_emulated: bool = False
    ) -> None:
        # Accepted from the emulated network, which checks neither signatures nor TTLs.
        self.is_emulated = is_emulated
        self._owner = owner
        self._loop = asyncio.get_running_loop()
        self._number = number
        self._transport: asyncio.Transport | None = None
        self._closing: asyncio.TimerHandle | None = None
        self._dialled = number is not None
        self._is_silent = False

    @property
    def socket(self) -> socket.socket | None:
        """The real socket, None for an emulated one."""
        assert self._transport is not None
        found = self._transport.get_extra_info("socket")
        return found if hasattr(found, "setsockopt") else None

    @property
    def ports(self) -> tuple[int, int]:
        """Our port and the one at the other end."""
        assert self._transport is not None
        names = (self._transport.get_extra_info(name) for name in ("sockname", "peername"))
        ours, theirs = (0 if name is None else int(name[1]) for name in names)
        return ours, theirs

    @property
    def host(self) -> str:
        """The address at the other end."""
        assert self._transport is not None
        return str(self._transport.get_extra_info("peername")[0])

    def set_silent(self, silent: bool) -> None:
        """Pause or resume reading."""
        assert self._transport is not None
        self._is_silent = silent
        if silent and self._transport.is_reading():
            self._transport.pause_reading()
        elif not silent and not self._transport.is_reading():
            self._transport.resume_reading()

    @property
    def peer_port(self) -> int:
        """The port at the other end."""
        return self.ports[1]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._transport.set_write_buffer_limits(HIGH_WATER)
        if hasattr(self._transport, "max_size"):
            self._transport.max_size = READ_SIZE
        if self._dialled:
            return
        host = transport.get_extra_info("peername")[0]
        # The kernel accepts connections for a paused daemon too, and closes them if it is killed.
        self._owner.do_now(lambda: self.accept(host))

    def accept(self, host: str) -> None:
        """Become a peer's connection, or wait for its configuration, or end."""
        assert self._transport is not None
        self._number = self._owner.accepted(self, host)
        if self._number is not None:
            if not self._transport.is_reading():
                self._transport.resume_reading()
        elif self._owner.is_pending(self):
            self._transport.pause_reading()
        else:
            self._transport.abort()

    def abort(self) -> None:
        """Close the connection immediately."""
        if self._transport is not None:
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        assert self._transport is not None
        owner, number = self._owner, self._number
        if number is None or self._closing is not None:
            return
        if owner.gate.holds(lambda: self._catch_up(data)):
            self._transport.pause_reading()
        else:
            owner.do_now(lambda: owner.speaker.receive_data(number, data, now=self._loop.time()))

    def _catch_up(self, data: bytes) -> None:
        if self._number is not None:
            self.set_silent(self._is_silent)
            self.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._closing is not None:
            self._closing.cancel()
        number, self._number = self._number, None
        self._owner.gone(self, number)
        if number is None:
            return
        owner = self._owner
        reason = reason_of(exc if isinstance(exc, OSError) else None)
        owner.do(lambda: owner.speaker.connection_lost(number, reason, now=self._loop.time()))

    def pause_writing(self) -> None:
        # The transport calls this during a write, whose caller handles the output already.
        if self._number is not None:
            self._owner.speaker.set_congested(self._number, True, now=self._loop.time())

    def resume_writing(self) -> None:
        owner, number = self._owner, self._number
        if number is not None:
            owner.do(lambda: owner.speaker.set_congested(number, False, now=self._loop.time()))

    def write(self, data: bytes) -> None:
        """Send; nothing if it is closing."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)

    def hang_up(self) -> None:
        """Close after the written data is sent, or after CLOSE_S."""
        self._number = None
        if self._transport is not None and self._closing is None:
            self._closing = self._loop.call_later(CLOSE_S, self._transport.abort)
            self._transport.close()

    def abort_if_open(self) -> None:
        """Close immediately if data is still unsent."""
        if self._closing is not None:
            self._closing.cancel()
        if self._transport is not None and self._transport.get_write_buffer_size():
            self._transport.abort()
