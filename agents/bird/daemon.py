"""The I/O layer around ``Speaker``: sockets and one timer, without routing decisions.

Every input goes to the core with the loop's time, then its output is handled: bytes are written,
connections dialled and closed, the timer set again.  ``resolve`` and ``name_of`` translate emulated
addresses to sockets and back.
"""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.agents.bird.core.config import BGP_PORT
from podwire.agents.bird.core.events import Dial, Event, HangUp, PeerListChanged, ProtocolLogged
from podwire.agents.bird.pending import PendingConnections
from podwire.agents.bird.tcp import dial_tcp, protect_accepted, reason_of, set_md5, set_ttl
from podwire.agents.bird.transport import TcpConnection
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.gate import Gate
from podwire.emulator.host.sockets.listener import BACKLOG
from podwire.emulator.net.addr import format_ip, parse_address

if TYPE_CHECKING:
    import logging
    import socket
    from collections.abc import Callable, Collection

    from podwire.agents.bird.core.config import SpeakerConfig
    from podwire.agents.bird.core.speaker import Speaker
    from podwire.agents.bird.emulated_tcp import EmulatedTcp
    from podwire.agents.bird.shortcut import SessionShortcut

Address = tuple[str, int]
# The TTL to send with and the least one to accept, of a socket without options.
_DEFAULT_TTL: Final = (64, 0)


class BirdDaemon:
    """Runs one speaker on real (or simulated) TCP.

    ``resolve`` gives the socket address of an emulated neighbour, None while it is not known;
    ``name_of`` gives the emulated address for a host address.  By default both leave addresses as
    they are.
    """

    def __init__(
        self,
        speaker: Speaker,
        log: logging.Logger,
        *,
        listen: Address | socket.socket | None,
        resolve: Callable[[int], Address | None] | None = None,
        name_of: Callable[[str], int | None] | None = None,
        local_host: str | None = None,
        on_event: Callable[[Event], None] | None = None,
        patience_s: float = 0.0,
        is_expected: Callable[[str], bool] = lambda host: False,
        emulated: EmulatedTcp | None = None,
        shortcut: SessionShortcut | None = None,
        gate: Gate | None = None,
        host_port: Callable[[int], int] = lambda port: port,
    ) -> None:
        """Sessions use the host's sockets, dialing from ``local_host``, or ``emulated`` TCP.

        With ``shortcut``, a session with another node can move from the former to the latter.
        ``host_port`` translates a neighbour's configured port to the one of its host socket.
        ``listen`` may be a socket that listens already.  ``patience_s`` is how long a connection of
        a neighbour that is not configured yet is kept open: two nodes learn of each other at
        different moments.  With 0 it is refused immediately, as in BIRD.  It waits longer while its
        host address ``is_expected`` to become known.
        """
        self.speaker = speaker
        self.gate = gate or Gate()
        # The loop everything runs on; make a BirdDaemon on it.
        self.loop = asyncio.get_running_loop()
        self.listen_address = listen
        self._pending = PendingConnections(patience_s, log, is_expected)
        self._log = log
        self._resolve = resolve or self._as_it_is
        self._name_of = name_of or parse_address
        self._local_host = local_host
        self._host_port = host_port
        self._on_event = on_event
        self._emulated = emulated
        self._shortcut = shortcut
        self._emulated_port = BGP_PORT
        self._server: asyncio.Server | None = None
        # Listens at the port of the configuration, if that is not the one of ``listen``.
        self._second_server: asyncio.Server | None = None
        self._tcp_connections: dict[int, TcpConnection] = {}
        self._dials: dict[int, asyncio.Task[None]] = {}
        # Dials whose handshake is complete, and that the core learns of in a later iteration.
        self._completed_dials = 0
        self._md5_keys: dict[str, str] = {}
        # Called when they change, with the key for each neighbor's address on the host.
        self.on_keys: Callable[[dict[str, str]], None] = lambda keys: None
        # The network of virtual time; None in real time.
        self._fabric: Any = getattr(self.loop, "fabric", None)
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at: float | None = None
        # Whether a call of ``_work``, and one of ``_after``, is already scheduled.
        self._working = False
        self._after_is_due = False
        self._stopped: asyncio.Event = asyncio.Event()
        self._is_closed = False
        self._awaited_addresses: dict[asyncio.Future[Address], int] = {}
        self._failure: BaseException | None = None

    def _as_it_is(self, ip: int) -> Address:
        return format_ip(ip), self.speaker.config.listen_port

    # Running and ending

    async def run(self, ready: Callable[[], None] | None = None) -> None:
        """Serve until cancelled or shut down; the peers then get a Cease.

        Raises OSError if the listening address cannot be bound.
        """
        try:
            if self.listen_address is not None:
                await self._start_server(self.listen_address)
            self.listen_emulated(BGP_PORT)
            self.after_input()
            if ready is not None:
                ready()
            await self._stopped.wait()
            if self._failure is not None:
                raise self._failure
        finally:
            await self._close()

    async def _start_server(self, where: Address | socket.socket) -> None:
        if not isinstance(where, tuple):
            self._server = await self.loop.create_server(
                self._accepting, sock=where, backlog=BACKLOG
            )
        else:
            self._server = await self.loop.create_server(
                self._accepting, *where, reuse_address=True, backlog=BACKLOG
            )
        self._update_keys()

    async def listen_also(self, where: socket.socket | None) -> None:
        """Accept connections at a second listening socket too; it replaces the last such one."""
        if self._second_server is not None:
            self._second_server.close()
            self._second_server = None
        if where is not None:
            self._second_server = await self.loop.create_server(
                self._accepting, sock=where, backlog=BACKLOG
            )
            self._md5_keys = {}
            self._update_keys()

    def listen_emulated(self, port: int) -> None:
        """Accept connections of the emulated network at this port only."""
        self._emulated_port = port
        if self._emulated is not None:
            self._emulated.start(lambda: TcpConnection(self, None, is_emulated=True), port)

    def _accepting(self) -> asyncio.Protocol:
        tcp = TcpConnection(self, None)
        if self._shortcut is None:
            return tcp
        return self._shortcut.accepted(tcp, self._emulated_port, self._is_protected)

    def _listeners(self) -> list[socket.socket]:
        """Return the listening sockets on the host."""
        servers = (self._server, self._second_server)
        return [sock for server in servers for sock in getattr(server, "sockets", ())]

    @property
    def port(self) -> int:
        """The port that was bound."""
        assert self._server is not None
        return cast("int", self._server.sockets[0].getsockname()[1])

    def ports(self, number: int) -> tuple[int, int]:
        """Our TCP port and the peer's of a connection; 0 for one that is gone."""
        tcp = self._tcp_connections.get(number)
        return (0, 0) if tcp is None else tcp.ports

    @property
    def pending(self) -> int:
        """The number of accepted connections whose peer is not configured yet."""
        return len(self._pending)

    async def _close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        try:
            if not self.speaker.is_stopping:
                self.speaker.shut_down(now=self.loop.time())
            self._drain()
        finally:
            # The error that ended the daemon may occur here again; the port must be free for the
            # next start all the same, and nothing of this daemon may write to the kernel any more.
            self._is_closed = True
            await self._close_sockets()

    async def _close_sockets(self) -> None:
        for server in (self._server, self._second_server):
            if server is not None:
                server.close()
        if self._emulated is not None:
            self._emulated.close()
        for task in self._dials.values():
            task.cancel()
        await asyncio.gather(*self._dials.values(), return_exceptions=True)
        tcps = [*self._tcp_connections.values(), *self._pending.release_all()]
        for tcp in tcps:
            tcp.hang_up()
        if tcps:
            # Last messages are small: one iteration of the loop sends them unless the peer reads
            # nothing.
            await asyncio.sleep(0)
        for tcp in tcps:
            tcp.abort_if_open()

    def shut_down(self, text: str = "") -> None:
        """Close all sessions and stop the daemon, as birdc's ``down`` does."""
        self.speaker.shut_down(now=self.loop.time(), text=text)
        self.after_input()
        self._stopped.set()

    def leave_for_restart(self) -> None:
        """``graceful restart``: end without a NOTIFICATION."""
        self.speaker.leave_for_restart(now=self.loop.time())
        self._stopped.set()

    def configure(self, config: SpeakerConfig) -> None:
        """Apply another configuration."""
        self.speaker.configure(config, now=self.loop.time())
        self.after_input()

    # Input and output of the core

    def after_input(self) -> None:
        """Handle the core's output; to be called after any call of ``speaker``."""
        if self._is_closed or self.gate.holds(self._after):
            return
        self.speaker.finish_inputs(now=self.loop.time())
        self._drain()
        self._arm()
        if not self._working and self.speaker.has_work:
            self._working = True
            self.loop.call_soon(self._work)

    def _work(self) -> None:
        self._working = False
        self.do(lambda: self.speaker.work(now=self.loop.time()))

    def do(self, what: Callable[[], object]) -> None:
        """Pass an input to the core; its output is handled once all inputs that arrived are passed.

        An exception of the core ends ``run``, so that the supervisor starts the daemon again; else
        it would only be logged by the loop, and a session would hang.
        """
        if not self.gate.holds(lambda: self.do_now(what)):
            self.do_now(what)

    def do_now(self, what: Callable[[], object]) -> None:
        """Like ``do``, but a paused daemon delays only the output."""
        try:
            what()
        except Exception as error:
            self._fail(error)
            return
        if not self._after_is_due:
            self._after_is_due = True
            # Unlike call_soon, this runs after the next poll: the OPEN that waits in a connection
            # that was just accepted is then answered in the same segment as our own.
            self.loop.call_later(0, self._after)

    def _after(self) -> None:
        self._after_is_due = False
        try:
            self.after_input()
        except Exception as error:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        self._failure = error
        self._stopped.set()

    def _drain(self) -> None:
        speaker = self.speaker
        while True:
            for number, data in speaker.data_to_send():
                tcp = self._tcp_connections.get(number)
                if tcp is not None:
                    tcp.write(data)
            # Only the present events: output that follows from them must be sent before the next
            # ones.
            events = speaker.take_events()
            if not events:
                return
            for event in events:
                self._act(event)

    def _act(self, event: Event) -> None:
        match event:
            case Dial():
                self._dial(event)
            case HangUp(number):
                self._hang_up(number)
            case PeerListChanged():
                self._update_keys()
                if self._pending:
                    self.loop.call_soon(self._match_pending)
            case ProtocolLogged(protocol, text):
                self._log.info("%s%s", f"{protocol}: " if protocol else "", text)
        if self._on_event is not None:
            self._on_event(event)

    def _arm(self) -> None:
        at = self.speaker.get_timer()
        if at == self._timer_at:
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._timer_at = at
        if at is not None:
            self._timer = self.loop.call_at(at, self._fire)

    def _fire(self) -> None:
        if self._completed_dials:
            # Otherwise a starved daemon's connect retry timer would close them, again and again.
            self._timer = self.loop.call_later(0, self._fire)
            return
        self._timer = self._timer_at = None
        self.do(lambda: self.speaker.handle_timer(now=self.loop.time()))

    # Connections

    def _dial(self, dial: Dial) -> None:
        task = self.loop.create_task(self._connect(dial), name=f"bgp.dial.{dial.connection}")
        self._dials[dial.connection] = task

    async def _connect(self, dial: Dial) -> None:
        number = dial.connection
        try:
            tcp = await self._open(dial)
        except OSError as error:
            reason = reason_of(error) or "Connection refused"
            self.do(lambda: self.speaker.connection_lost(number, reason, now=self.loop.time()))
            return
        finally:
            self._dials.pop(number, None)
        self._tcp_connections[number] = tcp
        self.do(lambda: self.speaker.connected(number, now=self.loop.time()))

    async def _address_of(self, neighbor: int) -> Address:
        """The address of a neighbour; waits while it is unknown, like a SYN without an answer.

        The connect retry timer ends the wait.
        """
        address = self._resolve(neighbor)
        if address is not None:
            return address
        found: asyncio.Future[Address] = self.loop.create_future()
        self._awaited_addresses[found] = neighbor
        try:
            return await found
        finally:
            del self._awaited_addresses[found]

    def addresses_changed(self) -> None:
        """To be called when results of ``resolve`` and ``name_of`` may have changed."""
        for found, neighbor in self._awaited_addresses.items():
            address = self._resolve(neighbor)
            if address is not None and not found.done():
                found.set_result(address)
        self._update_keys()
        self._match_pending()

    async def _open(self, dial: Dial) -> TcpConnection:
        loop = self.loop
        emulated = self._emulated
        if emulated is None or not emulated.can_dial(dial):
            host, port = await self._address_of(dial.neighbor)
        # A neighbor whose address has just become known may be on the emulated network.
        if emulated is not None and emulated.can_dial(dial):
            return await emulated.connect(dial, lambda: TcpConnection(self, dial.connection))
        if dial.port is not None:
            port = self._host_port(dial.port)
        tcp = TcpConnection(self, dial.connection)
        protocol = tcp if self._shortcut is None else self._shortcut.dialed(tcp, host, dial.port)
        if self._fabric is not None:
            await self._fabric.connect(lambda: protocol, host, port, syn=dial)
            return tcp
        if not isinstance(loop, asyncio.SelectorEventLoop):
            await loop.create_connection(lambda: protocol, host, port)
            return tcp
        local = self._local_host
        if local is None and self._resolve == self._as_it_is:
            local = format_ip(dial.source_address)
        sock = await dial_tcp(dial, (host, port), local)
        self._completed_dials += 1
        try:
            await loop.create_connection(lambda: protocol, sock=sock)
        except BaseException:
            sock.close()
            raise
        finally:
            self._completed_dials -= 1
        return tcp

    def set_silent(self, hosts: Collection[str]) -> None:
        """Read nothing that comes from these host addresses, as if it were lost on the way."""
        for tcp in self._tcp_connections.values():
            tcp.set_silent(tcp.host in hosts)

    def _hang_up(self, number: int) -> None:
        task = self._dials.pop(number, None)
        if task is not None:
            task.cancel()
        tcp = self._tcp_connections.pop(number, None)
        if tcp is not None:
            tcp.hang_up()

    # TcpConnectionOwner

    def accepted(self, tcp: TcpConnection, host: str) -> int | None:
        """Pass an accepted connection to the core; return its number, or None to hold or close."""
        try:
            neighbor = self._name_of(host)
        except UsageError:
            neighbor = None
        if neighbor is None:
            self._log.info("Unexpected connect from unknown address %s", host)
            return None
        if self._pending.is_open and not self.speaker.has_neighbor(neighbor):
            self._pending.take(tcp, host, self.loop)
            return None
        if tcp.is_emulated and self._is_protected(neighbor):
            self._log.info("Connection from %s rejected: no MD5 signature or TTL security", host)
            return None
        number = self.speaker.accepted(neighbor, now=self.loop.time(), port=tcp.peer_port)
        if number is not None:
            self._tcp_connections[number] = tcp
            self._protect(tcp, neighbor)
        return number

    def is_pending(self, tcp: TcpConnection) -> bool:
        """True while the connection waits for its peer's configuration."""
        return tcp in self._pending

    def gone(self, tcp: TcpConnection, number: int | None) -> None:
        """The connection is over."""
        self._pending.release(tcp)
        if number is not None:
            self._tcp_connections.pop(number, None)

    def _match_pending(self) -> None:
        """Accept the pending connections whose peer is configured now."""
        for tcp, host in self._pending.waiting():
            neighbor = self._name_of(host)
            if neighbor is not None and self.speaker.has_neighbor(neighbor):
                self._pending.release(tcp)
                if self._is_protected(neighbor):
                    tcp.abort()  # its handshake was accepted without a check of key or TTL
                else:
                    self.do_now(functools.partial(tcp.accept, host))

    def _is_protected(self, neighbor: int) -> bool:
        """Whether the neighbor must use a password or TTL security."""
        protected = self.speaker.protected
        return any(peer.config.name in protected for peer in self.speaker.peers_at(neighbor))

    def _protect(self, tcp: TcpConnection, neighbor: int) -> None:
        """Give an accepted connection its TTL rules and its MD5 key."""
        sock = tcp.socket
        if sock is None:
            return
        # A connection from the backlog may be older than the listener's key.
        if key := self._md5_keys.get(tcp.host):
            set_md5(sock, tcp.host, key)
        for peer in self.speaker.peers_at(neighbor):
            protect_accepted(sock, *peer.ttl)
            return

    def _admits(self, host: str, dial: Dial | None) -> bool:
        """Check a simulated handshake as the kernels of both ends would: its key and its TTLs."""
        if dial is None:
            key, (their_ttl, their_least) = "", _DEFAULT_TTL
        else:
            key, their_ttl, their_least = dial.password, dial.ttl, dial.min_ttl
        neighbor = self._name_of(host)
        peers = () if neighbor is None else self.speaker.peers_at(neighbor)
        ttl, least = next((peer.ttl for peer in peers), _DEFAULT_TTL)
        return key == self._md5_keys.get(host, "") and their_ttl >= least and ttl >= their_least

    def _update_keys(self) -> None:
        """Set the listening sockets' options for neighbours: MD5 keys, TTL security."""
        if not self._listeners():
            return
        if self._fabric is not None:
            for listener in self._listeners():
                cast("Any", listener).admits = self._admits
        if any(peer.config.ttl_security for peer in self.speaker.protected.values()):
            # A peer with TTL security ignores a handshake that does not come with 255.
            for listener in self._listeners():
                set_ttl(listener, 255, 0)
        wanted: dict[str, str] = {}
        for peer in self.speaker.protected.values():
            address = self._resolve(peer.config.neighbor) if peer.config.password else None
            if address is not None:
                wanted[address[0]] = peer.config.password
        if wanted == self._md5_keys:
            return
        for listener in self._listeners():
            for host in self._md5_keys:
                if host not in wanted:
                    set_md5(listener, host, "")
            for host, key in wanted.items():
                set_md5(listener, host, key)
        self._md5_keys = wanted
        self.on_keys(wanted)
