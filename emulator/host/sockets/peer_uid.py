"""The peer UID check: keeps the host's other users away from servers without credentials.

``PeerUidCheck.listen`` returns a listening socket for asyncio and aiohttp (``sock=``); ``senders``
checks a UDP socket.  The owner of a socket on another host is unknown, so such a client is checked
by its address, if PODWIRE_PEERS lists the cluster's.  For a container, its host is another host.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import logging
import os
import re
import socket
import sys
import time
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.host.sockets.core.peer_uid import (
    MAX_REPORTED,
    PEERS_VARIABLE,
    PUBLISHED_VARIABLE,
    ROOT,
    PeerAdmission,
    Reports,
    Sources,
    authorize_connection,
    authorize_remote,
    authorize_sender,
    authorize_server,
    parse_peers,
    parse_published_ports,
)
from podwire.emulator.net.wire.sock_diag import TCP, UDP, emit_query, parse_reply

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from podwire.emulator.host.sockets.listener import UnixListener
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.wire.sock_diag import Endpoint, SocketRecord

    Address = tuple[str, int]

_NETLINK_SOCK_DIAG: Final = 4
# An answer about one socket has about 200 bytes.
MAX_REPLY: Final = 4096
# From this Linux version on, a closed socket keeps its owner; earlier ones report root.
_REPORTS_CLOSED: Final = (6, 18)
# How many rejected clients get an explanation concurrently, and how long each may take.
MAX_REJECTED: Final = 32
REJECTED_S: Final = 2.0


def _find_with_netlink(protocol: int, first: Endpoint, second: Endpoint) -> SocketRecord | None:
    kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
    # A new socket costs less than the query, and cannot receive the reply to an earlier one.
    with socket.socket(socket.AF_NETLINK, kind, _NETLINK_SOCK_DIAG) as netlink:
        netlink.send(emit_query(protocol, first, second))
        # The kernel has answered before send returns.
        return parse_reply(netlink.recv(MAX_REPLY))


class SocketOwners:
    """Looks up the owners of sockets; call ``check`` once before."""

    def __init__(self) -> None:
        release = re.match(r"(\d+)\.(\d+)", os.uname().release)
        version = tuple(map(int, release.groups())) if release else (0, 0)
        self.reports_closed = version >= _REPORTS_CLOSED
        self._lookup = _find_with_netlink

    def find(self, protocol: int, first: Endpoint, second: Endpoint) -> SocketRecord | None:
        """See ``emit_query``; raises OSError or WireError."""
        return self._lookup(protocol, first, second)

    def check(self) -> None:
        """Choose the fastest lookup that works; raise OSError or WireError if there is none."""
        is_linux = sys.platform == "linux"
        if is_linux:
            with contextlib.suppress(OSError, WireError):  # it may lack tcp_diag or udp_diag
                self._find_own_sockets()
                return
        from podwire.emulator.host.sockets.socket_tables import find_in_processes, find_in_tables

        self._lookup = find_in_tables if is_linux else find_in_processes
        self.reports_closed = False
        self._find_own_sockets()

    def _find_own_sockets(self) -> None:
        wildcard = bytes(4), 0
        for protocol, kind in ((TCP, socket.SOCK_STREAM), (UDP, socket.SOCK_DGRAM)):
            with socket.socket(socket.AF_INET, kind) as probe:
                probe.bind(("127.0.0.1", 0))
                own = endpoint(probe.getsockname())
                if protocol == TCP:
                    probe.listen(1)
                ends = (own, wildcard) if protocol == TCP else (wildcard, own)
                if self.find(protocol, *ends) is None:
                    raise OSError(errno.EOPNOTSUPP, "it does not list this process's sockets")


def endpoint(address: tuple[Any, ...]) -> Endpoint:
    """The packed form of a socket's address."""
    host, port = str(address[0]), int(address[1])
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.inet_pton(family, host.partition("%")[0]), port


def is_loopback(host: str) -> bool:
    """True if only programs on the host reach the address."""
    return host.startswith("127.") or host == "::1"


def is_local(host: str) -> bool:
    """True if the address is one of this network namespace, or if that cannot be determined."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
            # With net.ipv4.ip_nonlocal_bind, only this fails.  It sends nothing.
            probe.connect(probe.getsockname())
    except OSError as error:
        return error.errno not in (errno.EADDRNOTAVAIL, errno.ENETUNREACH, errno.EINVAL)
    return True


class PeerUidCheck:
    """Lets only the user of this process and root in, unless it ``is_open``.

    ``option`` is the command that opens it, for messages.
    """

    def __init__(
        self,
        log: logging.Logger | None = None,
        *,
        is_open: bool = False,
        option: str = "podwire up --open",
    ) -> None:
        self.log = log or logging.getLogger("podwire")
        self.is_open = is_open
        self._option = option
        self._owners = SocketOwners()
        self._is_checked = False
        self._peers: tuple[Prefix, ...] | None = None
        self._published: frozenset[tuple[str, int]] = frozenset()
        self._reports = Reports()
        self._rejected: set[asyncio.Task[Any]] = set()

    def listen(
        self,
        host: str,
        port: int,
        what: str,
        *,
        knows_users: Callable[[], bool] = lambda: False,
        shares_port: bool = False,
    ) -> GuardedSocket:
        """Bind a TCP socket for ``create_server`` and the like, which then listen.

        ``what`` names the server in messages.  While it ``knows_users`` by credentials, any user
        may connect.  With ``shares_port``, this user may also bind the port on all addresses.
        Raises OSError.
        """
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        is_protected = self._is_supported()
        found = GuardedSocket(family, socket.SOCK_STREAM)
        try:
            found.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if shares_port:
                found.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            if family == socket.AF_INET6:
                found.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            found.setblocking(False)
            found.bind((host, port))
        except OSError:
            found.close()
            raise
        if is_protected:
            found.protect(self, what, knows_users)
        return found

    def listen_unix(self, path: str, mode: int) -> UnixListener:
        """Listen on a unix socket, which the ``mode`` of its file protects."""
        from podwire.emulator.host.sockets.listener import UnixListener

        return UnixListener(path, mode)

    def udp_socket(self) -> socket.socket:
        """Create a non-blocking UDP socket; ``senders`` protects it once it is bound."""
        created = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        created.setblocking(False)
        return created

    def for_all(self) -> PeerUidCheck:
        """Return the guard for servers that every user may connect to."""
        return FOR_ALL

    def for_applications(self, protocol: str, host: str, port: int) -> PeerUidCheck:
        """Return the guard for a port of a Service or a pod.

        Outside loopback, it is open unless PODWIRE_PEERS is set.  The ports in PODWIRE_PUBLISHED
        stay open, because a container engine's proxy connects from the host or as another user.
        """
        if is_loopback(host):
            return self
        has_peers = self._is_supported() and self._peers is not None
        return self if has_peers and (protocol, port) not in self._published else self.for_all()

    def senders(
        self, host: str, port: int, what: str, is_node: Callable[[str], bool] = lambda host: False
    ) -> Senders | None:
        """The check for a UDP socket at this address; None if any user may send to it.

        ``is_node`` identifies the addresses of the cluster's nodes (``authorize_sender``).
        """
        if not self._is_supported():
            return None
        return Senders(self, (host, port), what, is_node)

    def _is_supported(self) -> bool:
        """Whether the check works; raises UsageError if this system does not report socket owners.

        On Linux, that is only logged, so that clusters still start in sandboxes without /proc/net.
        """
        if not self.is_open and not self._is_checked:
            self._peers = parse_peers(os.environ.get(PEERS_VARIABLE, ""))
            self._published = parse_published_ports(os.environ.get(PUBLISHED_VARIABLE, ""))
            self._is_checked = True
            try:
                self._owners.check()
            except (OSError, WireError) as error:
                if sys.platform != "linux":
                    raise UsageError(
                        f"this system cannot identify the owner of a connection ({error}); "
                        f"'{self._option}' lets every user on the host use the cluster's ports"
                    ) from None
                self.is_open = True
                self.log.warning(
                    "this system cannot identify the owner of a connection (%s): every user on "
                    "the host can use the cluster's ports",
                    error,
                )
        return not self.is_open

    # -- decisions ---------------------------------------------------------------------------------

    def authorize(self, client: tuple[Any, ...], server: Endpoint) -> PeerAdmission:
        """Decide on an accepted connection."""
        near = endpoint(client)
        record = self._find(TCP, near, server)
        return authorize_connection(record, near, server, os.geteuid(), self._owners.reports_closed)

    def authorize_remote(self, client: str, server: str) -> PeerAdmission | None:
        """Decide on a client by its address; None if it is local, so that its owner decides."""
        if is_loopback(server) or is_local(client):
            return None
        return authorize_remote(client, self._peers)

    def authorize_server(self, host: str, port: int) -> PeerAdmission:
        """Decide on a server at an address that is to be ours."""
        if not is_loopback(host) or not self._is_supported():
            return PeerAdmission(True)
        server = endpoint((host, port))
        return authorize_server(self._find(TCP, server, (bytes(len(server[0])), 0)), os.geteuid())

    def authorize_source(
        self, source: Address, server: Endpoint, *, is_node: bool
    ) -> PeerAdmission:
        """Decide on datagrams from an address."""
        return authorize_sender(
            self._find(UDP, server, endpoint(source)),
            source[1],
            os.geteuid(),
            is_node=is_node,
            reports_closed=self._owners.reports_closed,
        )

    def _find(self, protocol: int, first: Endpoint, second: Endpoint) -> SocketRecord | None:
        try:
            return self._owners.find(protocol, first, second)
        except (OSError, WireError) as error:
            # Such as too many open files, which a stranger can cause.
            self.log.debug("guard: %s", error)
            return None

    # -- rejections --------------------------------------------------------------------------------

    def report(self, what: str, verdict: PeerAdmission) -> str:
        """Log a rejection, rate-limited; return the message for the client."""
        who = "an unidentified process" if verdict.uid is None else f"user {name_of(verdict.uid)}"
        allowed = " and ".join(dict.fromkeys(map(name_of, (os.geteuid(), ROOT))))
        text = f"{what} rejected {who}: only {allowed} may connect"
        if verdict.reason:
            text = f"{what} rejected {who}: {verdict.reason}"
        elif verdict.uid is None:
            text = f"{text}, and a client must keep its socket open until it is accepted"
        text = f"{text}; '{self._option}' opens it to all users on the host"
        count = self._reports.count(what, verdict.uid, now=time.monotonic())
        if count:
            self.log.warning("%s%s", text, f" ({count} times)" if count > 1 else "")
        return text

    def reject(
        self, connection: socket.socket, text: str, tls: ssl.SSLContext | None = None
    ) -> None:
        """Send a client the reason, if its protocol can carry it, and close the connection."""
        if len(self._rejected) >= MAX_REJECTED:
            connection.close()
            return
        task = asyncio.get_running_loop().create_task(
            _explain(connection, text, tls), name="guard.refuse"
        )
        self._rejected.add(task)
        task.add_done_callback(self._rejected.discard)


# For servers that ask for credentials themselves.
FOR_ALL: Final = PeerUidCheck(is_open=True)


class GuardedSocket(socket.socket):
    """A listening socket whose ``accept`` rejects connections of other users.

    ``tls`` is needed to send them the reason, if the server speaks TLS.
    """

    _guard: PeerUidCheck | None = None
    _what = ""
    tls: ssl.SSLContext | None = None

    def protect(self, guard: PeerUidCheck, what: str, knows_users: Callable[[], bool]) -> None:
        """Begin to ask ``guard``; see ``PeerUidCheck.listen``."""
        self._guard, self._what, self._knows_users = guard, what, knows_users
        self._name = self.getsockname()

    def accept(self) -> tuple[socket.socket, Any]:
        """Accept a connection; ConnectionAbortedError, which servers ignore, if it is rejected."""
        connection, address = super().accept()
        guard = self._guard
        if guard is None or self._knows_users():
            return connection, address
        verdict = guard.authorize_remote(address[0], self._name[0]) or guard.authorize(
            address, endpoint(connection.getsockname())
        )
        if verdict.admitted:
            return connection, address
        if verdict.uid is None and _has_left_silently(connection):
            connection.close()
            raise ConnectionAbortedError(errno.ECONNABORTED, "the client only probed the port")
        host, port = self._name[:2]
        text = guard.report(f"{self._what} at {host}:{port}", verdict)
        guard.reject(connection, text, self.tls)
        raise ConnectionAbortedError(errno.ECONNABORTED, text)


def _has_left_silently(connection: socket.socket) -> bool:
    """Whether the client has closed without sending data, so that a rejection loses nothing."""
    try:
        return not connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except OSError as error:
        return isinstance(error, ConnectionError)


class Senders:
    """Whose datagrams a UDP socket takes; see ``PeerUidCheck.senders``."""

    def __init__(
        self, guard: PeerUidCheck, server: Address, what: str, is_node: Callable[[str], bool]
    ) -> None:
        self._guard = guard
        self._host = server[0]
        self._server = endpoint(server)
        self._what = f"{what} at {server[0]}:{server[1]}"
        self._is_node = is_node
        self._sources = Sources()
        self.refused = 0

    def admits(self, source: Address) -> bool:
        """Whether to take a datagram from this address."""
        now = time.monotonic()
        admitted = self._sources.find(source, now=now)
        if admitted is None:
            verdict = self._guard.authorize_remote(source[0], self._host)
            if verdict is None:
                is_node = self._is_node(source[0])
                verdict = self._guard.authorize_source(source, self._server, is_node=is_node)
            admitted = verdict.admitted
            self._sources.remember(source, admitted, now=now)
            if not admitted:
                self._guard.report(self._what, verdict)
        self.refused += not admitted
        return admitted


class RejectedConnection(asyncio.Protocol):
    """A connection that only gets the reason."""

    def __init__(self, text: str) -> None:
        # Most processes never reject a client, and so do not need the code.
        from podwire.emulator.host.sockets.core.rejection import Rejection

        self._rejection = Rejection(text)
        self._transport: asyncio.Transport | None = None
        self._has_responded = False
        self.ended = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        assert self._transport is not None
        response = self._rejection.receive(data)
        self._transport.write(response)
        self._has_responded = self._has_responded or bool(response)
        if not self._rejection.is_done:
            return
        if not self._has_responded or not self._transport.can_write_eof():
            self._transport.close()
        elif response:
            # Keep reading: closing could otherwise reset the connection before the reply arrives.
            self._transport.write_eof()

    def connection_lost(self, exc: Exception | None) -> None:
        # A timeout or the server's shutdown cancels the wait.
        if not self.ended.done():
            self.ended.set_result(None)


async def _explain(connection: socket.socket, text: str, tls: ssl.SSLContext | None) -> None:
    transport: asyncio.BaseTransport | None = None
    try:
        async with asyncio.timeout(REJECTED_S):
            connection.setblocking(False)
            transport, protocol = await asyncio.get_running_loop().connect_accepted_socket(
                lambda: RejectedConnection(text), connection, ssl=tls
            )
            await protocol.ended
    except OSError:
        return  # it did not wait for the answer
    finally:
        if transport is None:
            connection.close()
        else:
            cast("asyncio.Transport", transport).abort()


@functools.lru_cache(maxsize=MAX_REPORTED)  # a directory service may take its time
def name_of(uid: int) -> str:
    """A user's name, or the number if there is none."""
    import pwd

    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
