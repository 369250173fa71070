"""Serves serf's RPC, so that serf's command line works on a node."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import functools
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.serf.log import log_line
from podwire.emulator.base.rate_limited_warnings import RateLimitedWarnings

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.serf.rpc import RpcSession
    from podwire.agents.gossip.core.streams import MemberRecord
    from podwire.emulator.host.role import RoleEnv

# Clients at a time.
MAX_CLIENTS: Final = 64
# Lines of the log that a new monitor gets first, as from a serf agent.
MAX_LINES: Final = 512
# The limit of a client's unread output.  Beyond it, the client misses events and lines, as with
# serf, which keeps 512.
MAX_UNREAD: Final = 1 << 17
_READ_SIZE: Final = 1 << 14
# The longest delay before clients are notified of the end of a query.
FLUSH_S: Final = 0.1


@functools.lru_cache(1)
def _format_time(seconds: int) -> str:
    """A time in a log; many members join within a second."""
    return f"{datetime.datetime.fromtimestamp(seconds, datetime.UTC):%Y/%m/%d %H:%M:%S}"


class RpcServer:
    """Connects clients with sessions; ``clients`` are the addresses that may connect."""

    def __init__(
        self,
        make_session: Callable[[], RpcSession],
        update: Callable[[], None],
        env: RoleEnv,
        address_of: Callable[[MemberRecord], int],
        *,
        clients: Collection[str],
    ) -> None:
        """``update`` is called when a request has changed the member."""
        self._make_session = make_session
        self._update = update
        self._log = env.log
        self._gate = env.gate
        self._clock = env.clock
        self._address_of = address_of
        # The last lines of the log, with their levels.
        self._lines: deque[tuple[str, str]] = deque(maxlen=MAX_LINES)
        self._clients = clients
        self._loop = asyncio.get_running_loop()
        self._sessions: dict[RpcSession, asyncio.StreamWriter] = {}
        self._has_clients = asyncio.Event()
        self._flushing: asyncio.Handle | None = None
        self._notes = RateLimitedWarnings()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one client until it closes."""
        host = writer.get_extra_info("peername")[0]
        with contextlib.closing(writer):
            if host not in self._clients or len(self._sessions) >= MAX_CLIENTS:
                self._warn(host, f"serf RPC: rejected a connection from {host}")
                return
            session = self._make_session()
            session.recent_lines = self._lines
            self._sessions[session] = writer
            self._has_clients.set()
            try:
                while data := await reader.read(_READ_SIZE):
                    await self._gate.before_sync()
                    session.receive_data(data, now=self._loop.time())
                    self._update()
                    self.flush()
                    await writer.drain()
            except (GossipMessageError, OSError) as error:
                self._warn(host, f"{host}: {error}")
            finally:
                del self._sessions[session]
                if not self._sessions:
                    self._has_clients.clear()

    def _warn(self, host: str, text: str) -> None:
        line = self._notes.add(host, text, self._loop.time())
        if line is not None:
            self._log.warning("%s", line)

    def event(self, event: Event) -> None:
        """Pass an event on to the clients that want it, and a line to those that monitor."""
        line = log_line(event, self._address_of)
        if line is not None:
            level, text = line
            line = (level, f"{_format_time(int(self._clock.time()))} [{level}] {text}")
            self._lines.append(line)
        for session, writer in self._sessions.items():
            if writer.transport.get_write_buffer_size() > MAX_UNREAD:
                continue
            session.event(event)
            if line is not None:
                session.log(*line)
        if self._sessions and self._flushing is None:
            self._flushing = self._loop.call_soon(self.flush)

    def flush(self) -> None:
        """Send what sessions have to send."""
        self._flushing, now = None, self._loop.time()
        for session, writer in self._sessions.items():
            session.handle_timer(now=now)
            data = session.data_to_send()
            if data:
                writer.write(data)

    async def run(self) -> None:
        """Send the ends of queries until cancelled."""
        while True:
            await self._has_clients.wait()
            self.flush()
            await asyncio.sleep(FLUSH_S)
