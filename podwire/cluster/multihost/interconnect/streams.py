"""Carries TCP and Unix connections between stand-ins, links and this machine's servers.

A BGP password signs TCP segments (RFC 2385), so both halves of a relayed connection are signed with
the dialing node's key.  The kernel of the accepting node compares it with that node's, as usual.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
import struct
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.bird.tcp import set_md5
from podwire.cluster.multihost.interconnect.core.services import Service, supervisor_of
from podwire.cluster.multihost.interconnect.senders import TTL
from podwire.cluster.multihost.interconnect.shared_ports import bind_shared
from podwire.cluster.multihost.link.streams import splice
from podwire.emulator.base.open_files import is_exhausted
from podwire.emulator.host.sockets.listener import UnixListener, listen_tcp
from podwire.emulator.host.sockets.peer_uid import endpoint

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from pathlib import Path

    from podwire.cluster.multihost.interconnect.core.directory import Directory
    from podwire.cluster.multihost.interconnect.core.services import Keys, Offer
    from podwire.cluster.multihost.interconnect.mesh import Mesh
    from podwire.cluster.multihost.link.link import Link
    from podwire.emulator.host.role import RoleEnv

    Pair = tuple[asyncio.StreamReader, asyncio.StreamWriter]

MAX_ACCEPTS_PER_TURN: Final = 64
# How long a stand-in accepts nothing after the process has run out of files.
PAUSE_S: Final = 1.0
# A local server ignores a connection only while its backlog is full, or for a wrong MD5 key.
CONNECT_S: Final = 10.0
_PRIVATE: Final = 0o600
_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class Streams:
    """The TCP and Unix half of an interconnect."""

    def __init__(
        self,
        mesh: Mesh,
        directory: Directory,
        env: RoleEnv,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None] | None],
        supervisor: Path,
    ) -> None:
        """``supervisor`` is the local supervisor's socket; its directory has all Unix sockets."""
        self._mesh = mesh
        self._directory = directory
        self._env = env
        self._spawn = spawn
        self._supervisor = supervisor
        self._loop = asyncio.get_running_loop()
        self._listeners: dict[Service, socket.socket] = {}
        # By the address of a remote node and that of a local one.
        self._keys: dict[str, dict[str, str]] = {}

    # -- to other machines -------------------------------------------------------------------------

    def stand_in(self, machine: str, service: Service, offer: Offer) -> Callable[[], None]:
        """Listen, and return the function that stops it; raises OSError or UsageError."""
        file = None
        if service.kind == "unix":
            file = UnixListener(str(self._supervisor.parent / service.address), _PRIVATE)
            listener = file.socket
        else:
            guard = self._env.guard if offer.is_guarded else self._env.guard.for_all()
            listener = listen_tcp(service.address, service.port, guard=guard, what=offer.what)
            # BGP's TTL security accepts no other.
            listener.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, TTL)
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._listeners[service] = listener
            self._sign(listener, self._keys.get(service.address, {}))
        self._watch(listener, machine, service)

        def close() -> None:
            self._listeners.pop(service, None)
            self._loop.remove_reader(listener.fileno())
            if file is not None:
                file.unlink()
            listener.close()

        return close

    def stand_in_for_all(self, port: int) -> Callable[[], None]:
        """Like ``stand_in``, for a guarded TCP port of all remote nodes."""
        listener = bind_shared(socket.SOCK_STREAM, port)
        self._watch(listener, "", Service("tcp", "", port))

        def close() -> None:
            self._loop.remove_reader(listener.fileno())
            listener.close()

        return close

    def set_keys(self, keys: Keys) -> None:
        """Replace the TCP MD5 keys of this machine's nodes."""
        old, self._keys = self._keys, {}
        for node, by_neighbor in keys.items():
            for neighbor, key in by_neighbor.items():
                self._keys.setdefault(neighbor, {})[node] = key
        for service, listener in self._listeners.items() if old != self._keys else ():
            before, now = old.get(service.address, {}), self._keys.get(service.address, {})
            if before != now:
                self._sign(listener, dict.fromkeys(before, "") | now)

    def _sign(self, listener: socket.socket, keys: dict[str, str]) -> None:
        for node, key in keys.items():
            try:
                set_md5(listener, node, key)
            except OSError as error:
                self._env.log_event("cannot apply a BGP password", f"{node}: {error.strerror}")

    def _watch(self, listener: socket.socket, machine: str, service: Service) -> None:
        if listener.fileno() >= 0:
            self._loop.add_reader(listener.fileno(), self._accept, listener, machine, service)

    def _accept(self, listener: socket.socket, machine: str, service: Service) -> None:
        for _ in range(MAX_ACCEPTS_PER_TURN):
            try:
                connection, client = listener.accept()
            except ConnectionAbortedError:
                continue
            except OSError as error:
                if is_exhausted(error):
                    self._env.log_event("connections must wait", f"{error.strerror} (ulimit -n)")
                    self._loop.remove_reader(listener.fileno())
                    self._loop.call_later(PAUSE_S, self._watch, listener, machine, service)
                return
            if machine:
                self._start(connection, machine, service, client[0] if service.port else "")
            else:
                self._start_shared(connection, client)

    def _start_shared(self, connection: socket.socket, client: tuple[str, int]) -> None:
        guard, server = self._env.guard, connection.getsockname()
        service = Service("tcp", *server)
        if not (guard.is_open or (verdict := guard.authorize(client, endpoint(server))).admitted):
            guard.reject(connection, guard.report("a node of another machine", verdict))
            return
        machine = self._directory.machine_of.get(service.address, "")
        self._start(connection, machine, service, client[0])

    def _start(
        self, connection: socket.socket, machine: str, service: Service, source: str
    ) -> None:
        header = {"from": self._mesh.name, "to": machine, "service": service, "source": source}
        if key := self._keys.get(service.address, {}).get(source):
            header["key"] = key
        if self._spawn(self._forward(connection, header)) is None:
            _reset(connection)

    async def _forward(self, connection: socket.socket, header: dict[str, Any]) -> None:
        try:
            far = await self._open(header)
        except BaseException as error:
            _reset(connection)
            if isinstance(error, OSError):
                return
            raise
        try:
            near = await asyncio.open_connection(sock=connection)
        except OSError:
            _reset(connection)
            far[1].transport.abort()
            return
        await splice(near, far)

    async def _open(self, header: dict[str, Any]) -> Pair:
        peer = self._mesh.peers.get(header["to"])
        link = None if peer is None else await self._mesh.stream_route(peer)
        if link is None:
            raise OSError(errno.EHOSTUNREACH, f"machine {header['to']} is lost")
        return await link.open_stream(header)

    # -- from other machines -----------------------------------------------------------------------

    async def connect(self, link: Link, header: dict[str, Any]) -> Pair:
        """Open the connection that another machine asks for, or relay the request.

        Raises OSError, or KeyError or TypeError if the header is malformed.
        """
        mesh, origin, service = self._mesh, header["from"], Service(*header["service"])
        if origin != link.peer:
            if origin not in mesh.peers or link.peer != self._directory.roster.first.name:
                raise _rejected(f"machine {link.peer} cannot connect for another machine")
            mesh.want_direct(mesh.peers[origin])
        if header["to"] != mesh.name and mesh.is_first:
            return await self._open(header)
        if header["to"] != mesh.name or service not in self._directory.offered:
            raise _rejected(f"machine {mesh.name} has no node or server at {service}")
        if service == supervisor_of(mesh.name):
            return await asyncio.open_unix_connection(self._supervisor)
        if service.kind == "unix":
            return await asyncio.open_unix_connection(self._supervisor.parent / service.address)
        if service.kind != "tcp":
            raise _rejected(f"{service} accepts no connections")
        is_node = self._directory.machine_of.get(header["source"]) == origin
        async with asyncio.timeout(CONNECT_S):
            source = header["source"] if is_node else None
            return await self._dial(service, source, str(header.get("key", "")))

    async def _dial(self, service: Service, source: str | None, key: str) -> Pair:
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, TTL)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if key:
                set_md5(sock, service.address, key)
            if source is not None:
                sock.bind((source, 0))
            await self._loop.sock_connect(sock, (service.address, service.port))
            # While a server is down, another user can take its address.
            if not self._env.guard.authorize_server(service.address, service.port).admitted:
                raise _rejected(f"the server at {service} is not this cluster's")
            return await asyncio.open_connection(sock=sock)
        except BaseException:
            sock.close()
            raise


def _rejected(text: str) -> OSError:
    return ConnectionRefusedError(errno.ECONNREFUSED, text)


def _reset(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    connection.close()
