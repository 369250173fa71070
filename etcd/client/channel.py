"""The connection to etcd: endpoints, dialing, failover, retries and authentication.

One endpoint serves all calls until it fails, reports that it has no leader, or does not respond in
time to a lease renewal or a ping (a stopped process keeps its sockets open).  New calls then use
the next endpoint; calls in progress continue.  A new connection is used only after the check of
``history.py``.
"""

from __future__ import annotations

import asyncio
import functools
import ssl as ssl_module
from typing import TYPE_CHECKING, Protocol

from google.protobuf.message import Message

from podwire.emulator.base import task_order
from podwire.emulator.base.backoff import Backoff, BackoffPolicy, Jitter
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import reason_of
from podwire.emulator.base.waits import shielded
from podwire.etcd.client.access import TokenHolder, client_tls, is_stale
from podwire.etcd.client.history import History
from podwire.etcd.client.transport import (
    ONE_ENDPOINT,
    SEVERAL_ENDPOINTS,
    ClientConnection,
    ClientStream,
    NotSentError,
)
from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Sequence

    from podwire.emulator.base.notices import ServerNotices
    from podwire.etcd.core.access import EtcdAccess
    from podwire.etcd.core.http2.hpack import Header


class Network(Protocol):
    """What the client needs of a network; event loops have the host's."""

    async def create_connection(
        self,
        factory: Callable[[], ClientConnection],
        host: str,
        port: int,
        *,
        ssl: ssl_module.SSLContext | None = None,
    ) -> object:
        """Connect, over TLS if ``ssl`` is a context; raises OSError."""


# Time to connect to one endpoint.  Without it a call to a dead host would wait for the kernel's two
# minutes, and one to a stopped process for ever, as its kernel still accepts connections.
DIAL_TIMEOUT_S = 5.0
# The same with several endpoints: another may answer sooner.
DIAL_TIMEOUT_OF_SEVERAL_S = 2.0
# Errors of a member that is cut off from its cluster (rpctypes/error.go); others may not be.
_LEADERLESS = ("etcdserver: no leader", "etcdserver: request timed out")
# Pauses between attempts at all endpoints. gRPC's backoff starts at 1 s; on one machine a restarted
# server is back sooner.
BACKOFF = BackoffPolicy(0.05, 3.0, jitter=Jitter(least=0.8, spread=0.4))
# Tokens fetched for one call; more than one is needed only while users are being changed.
MAX_RENEWALS = 3
# The server ends a call with this header when its cluster has no leader.
_HAS_LEADER: Header = (b"hasleader", b"true")


def _consume_exception(task: asyncio.Task[ClientConnection]) -> None:
    """Keep asyncio from logging a failed dial whose callers have all been cancelled."""
    if not task.cancelled():
        task.exception()


def split_endpoint(endpoint: str) -> tuple[str, int, bool]:
    """Return (host, port, https) of ``host:port`` or an http(s) URL."""
    scheme, _, rest = endpoint.rpartition("://")
    host, _, port = rest.rstrip("/").rpartition(":")
    if scheme not in ("", "http", "https") or not host or not port.isdigit():
        raise UsageError(f"etcd endpoint {endpoint!r}: expected host:port or http(s)://host:port")
    return host.strip("[]"), int(port), scheme == "https"


class Channel:
    """One connection at a time, to whichever endpoint answers."""

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        access: EtcdAccess,
        ssl: ssl_module.SSLContext | None,
        rng: random.Random | None,
        timeout_s: float,
        notices: ServerNotices | None = None,
        network: Network | None = None,
        history: History | None = None,
    ) -> None:
        if not endpoints:
            raise UsageError("etcd: no endpoint given")
        self._endpoints = [split_endpoint(endpoint) for endpoint in endpoints]
        self._ssl = client_tls(access) if ssl is None else ssl
        self.rng = rng
        self._timeout_s = timeout_s
        self._notices = notices
        self._network = network
        self._access = access
        self._tokens = TokenHolder(access)
        self._endpoint_index = 0
        self._connection: ClientConnection | None = None
        # Former connections whose last calls are still in progress.
        self._draining: list[ClientConnection] = []
        self._dialing: asyncio.Task[ClientConnection] | None = None
        self._closed = False
        self.history = history or History()
        # The last connection whose server was compared with ``history``.
        self._checked: ClientConnection | None = None
        self._checking = asyncio.Lock()

    async def close(self) -> None:
        """Close the connection; calls in progress fail."""
        self._closed = True
        if self._dialing is not None:
            self._dialing.cancel()
            await task_order.join(self._dialing)
        for connection in self._draining:
            connection.close()
        if self._connection is not None:
            self._connection.close()

    # Connections ---------------------------------------------------------------------------

    async def connect(self) -> ClientConnection:
        """Return the open connection; if there is none, dial once for all callers."""
        if self._closed:
            raise NotSentError(Code.CANCELLED, "the etcd client is closed")
        if self._connection is not None and not self._connection.closed:
            return self._connection
        if self._dialing is None or self._dialing.done():
            self._dialing = asyncio.create_task(self._dial(), name="etcd.client.dial")
            self._dialing.add_done_callback(_consume_exception)
        return await shielded(self._dialing)

    async def _dial(self) -> ClientConnection:
        """Try each endpoint once, beginning with the one after the last that failed."""
        self._draining = [connection for connection in self._draining if not connection.gone]
        if self._connection is not None:
            self._draining.append(self._connection)
            self._connection = None
            self._endpoint_index += 1
        problems: list[str] = []
        # The same, worded for the notice to the user.
        reasons: list[str] = []
        for _ in self._endpoints:
            host, port, https = self._endpoints[self._endpoint_index % len(self._endpoints)]
            name = f"{host}:{port}"
            try:
                self._connection = await self._dial_one(host, port, self._tls(https))
                if self._notices is not None:
                    self._notices.answered()
                return self._connection
            except TimeoutError:
                reasons.append(f"{name}: no response within {self._dial_timeout_s:g} s")
                problems.append(reasons[-1])
            except OSError as error:
                reasons.append(f"{name}: {reason_of(error)}")
                problems.append(f"{name}: {error.__class__.__name__} {error}".strip())
            self._endpoint_index += 1
        if self._notices is not None:
            self._notices.unreachable("; ".join(reasons))
        unreachable = NotSentError(
            Code.UNAVAILABLE, "no etcd endpoint responded: " + "; ".join(problems)
        )
        unreachable.logged = self._notices is not None
        raise unreachable

    @property
    def _dial_timeout_s(self) -> float:
        return DIAL_TIMEOUT_OF_SEVERAL_S if len(self._endpoints) > 1 else DIAL_TIMEOUT_S

    async def _dial_one(
        self, host: str, port: int, tls: ssl_module.SSLContext | None
    ) -> ClientConnection:
        """Return a connection whose server has sent its SETTINGS; OSError or TimeoutError."""
        loop = asyncio.get_running_loop()
        keepalive = SEVERAL_ENDPOINTS if len(self._endpoints) > 1 else ONE_ENDPOINT
        connection = ClientConnection(f"{host}:{port}", loop, keepalive)
        try:
            async with asyncio.timeout(self._dial_timeout_s):
                network = loop if self._network is None else self._network
                await network.create_connection(lambda: connection, host, port, ssl=tls)
                if not await connection.ready:
                    raise ConnectionResetError(
                        "the server closed the connection without an HTTP/2 response"
                    )
        except BaseException:
            connection.abort()
            raise
        return connection

    async def _connect_checked(self) -> ClientConnection:
        """Return the open connection, once it is known whether it continues the history."""
        while True:
            connection = await self.connect()
            if self.history.is_empty:
                self._checked = connection
            if connection is self._checked:
                return connection
            async with self._checking:
                if connection is not self._checked and not connection.closed:
                    await self._check_history(connection)
                    self._checked = connection

    async def _check_history(self, connection: ClientConnection) -> None:
        try:
            reason = await self.history.find_break(functools.partial(self._read_on, connection))
        except EtcdError as error:
            self.leave_if_leaderless(connection, error)
            # The call that waits for the check has not been sent.
            unsent = NotSentError(error.code, error.message)
            unsent.logged = error.logged
            raise unsent from error
        if reason:
            if self._notices is not None:
                self._notices.replaced(reason)
            self.history.replace(reason, logged=self._notices is not None)

    async def _read_on(
        self, connection: ClientConnection, request: pb.RangeRequest
    ) -> pb.RangeResponse:
        path, message = "/etcdserverpb.KV/Range", request.SerializeToString()
        renewals = 0
        while True:
            token = await self._metadata()
            try:
                data = await _exchange(connection, path, (*token, _HAS_LEADER), message)
            except EtcdError as error:
                if renewals == MAX_RENEWALS or not self.discard_stale_token(token, error.message):
                    raise
                renewals += 1
            else:
                return pb.RangeResponse.FromString(data)

    def leave_if_leaderless(self, connection: ClientConnection, error: EtcdError) -> None:
        """Use another endpoint for later calls if ``error`` means that this one has no leader."""
        if error.message.startswith(_LEADERLESS):
            self.switch_endpoint(connection)

    def switch_endpoint(self, connection: ClientConnection) -> None:
        """Use another endpoint, if there is one, for later calls; those in progress continue."""
        if len(self._endpoints) > 1:
            connection.drain()

    def _tls(self, https: bool) -> ssl_module.SSLContext | None:
        if not https and self._ssl is None:
            return None
        if self._ssl is None:
            self._ssl = ssl_module.create_default_context()
        self._ssl.set_alpn_protocols(["h2"])
        return self._ssl

    # Calls ---------------------------------------------------------------------------------

    async def _metadata(self) -> tuple[Header, ...]:
        return await self._tokens.metadata(self._authenticate)

    async def _authenticate(self) -> str:
        request = pb.AuthenticateRequest(name=self._access.user, password=self._access.password)
        connection = await self.connect()
        path, message = "/etcdserverpb.Auth/Authenticate", request.SerializeToString()
        data = await _exchange(connection, path, (), message)
        return pb.AuthenticateResponse.FromString(data).token

    def discard_stale_token(self, used: tuple[Header, ...], text: str) -> bool:
        """If the error ``text`` rejects a call's token, forget it: a retry fetches a new one."""
        return is_stale(text) and self._tokens.reject(used)

    async def call[R: Message](
        self, path: str, request: Message | bytes, response: type[R], *, read: bool
    ) -> R:
        """Make a unary call; ``request`` may be encoded already.

        A call is repeated if it never reached a server or its token was outdated; a ``read`` call
        also after any UNAVAILABLE.  Raises EtcdError, with DEADLINE_EXCEEDED after the client's
        timeout.
        """
        message = request if isinstance(request, bytes) else request.SerializeToString()
        began_s = asyncio.get_running_loop().time()
        connection = self._connection
        last: EtcdError | None = None
        generation = self.history.generation
        is_usable = connection is self._checked and not self._tokens.active
        if connection is not None and is_usable and connection.is_free:
            # The usual case, without what only others need.
            try:
                return self._parse(
                    response, await connection.unary(path, (), message, self._timeout_s)
                )
            except EtcdError as error:
                last = error
                self.leave_if_leaderless(connection, error)
                if not self._retry(error, read):
                    raise
        due_s = began_s + self._timeout_s
        data = await self._call_until(due_s, path, message, last, generation, read=read)
        return self._parse(response, data)

    def _parse[R: Message](self, response: type[R], data: bytes) -> R:
        parsed = response.FromString(data)
        if (header := getattr(parsed, "header", None)) is not None:
            self.history.note_header(header)
        return parsed

    async def _call_until(
        self,
        due_s: float,
        path: str,
        message: bytes,
        last: EtcdError | None,
        generation: int,
        *,
        read: bool,
    ) -> bytes:
        """Try until it is due; ``last`` is the error of a try before.

        A write is sent only to the history of ``generation``, on which its caller has based it.
        """
        backoff = Backoff(BACKOFF, self.rng)
        metadata: tuple[Header, ...] = ()
        renewals = 0
        try:
            async with asyncio.timeout_at(due_s):
                if last is not None:
                    await asyncio.sleep(backoff.next_delay_s())
                while True:
                    connection = None
                    try:
                        connection = await self._connect_checked()
                        metadata = await self._metadata()
                        if not read:
                            self.history.require(generation)
                        return await _exchange(connection, path, metadata, message)
                    except EtcdError as error:
                        last = error
                        if renewals < MAX_RENEWALS and self.discard_stale_token(
                            metadata, error.message
                        ):
                            renewals += 1
                            continue
                        if connection is not None:
                            self.leave_if_leaderless(connection, error)
                        if not self._retry(error, read):
                            raise
                    await asyncio.sleep(backoff.next_delay_s())
        except TimeoutError:
            cause = f" ({last.message})" if last is not None else ""
            raise EtcdError(
                Code.DEADLINE_EXCEEDED, f"etcd: no response within {self._timeout_s:g} s{cause}"
            ) from last

    def _retry(self, error: EtcdError, read: bool) -> bool:
        """Return whether to repeat a call; a write that was sent may have been applied already."""
        if self._closed:
            return False
        return error.code == Code.UNAVAILABLE and (read or isinstance(error, NotSentError))

    async def open(self, path: str, *, leader: bool = False) -> ClientStream:
        """Begin a streaming call; EtcdError if no server can be reached now.

        ``leader``: the server ends the call when its cluster has no leader (hasleader).
        """
        connection = await self._connect_checked()
        metadata = token = await self._metadata()
        if leader:
            metadata = (*metadata, _HAS_LEADER)
        stream = await connection.open(path, metadata)
        stream.token = token
        return stream

    async def open_for(self, path: str, metadata: tuple[Header, ...]) -> ClientStream:
        """Begin another client's call, with this channel's token unless it has credentials."""
        has_credentials = any(name in (b"token", b"authorization") for name, _ in metadata)
        token = () if has_credentials else await self._metadata()
        stream = await (await self.connect()).open(path, (*token, *metadata))
        stream.token = token
        return stream


async def _exchange(
    connection: ClientConnection, path: str, metadata: tuple[Header, ...], message: bytes
) -> bytes:
    stream = await connection.open(path, metadata)
    try:
        stream.send(message, last=True)
        data = await stream.receive()
        if data is None:
            raise EtcdError(Code.INTERNAL, f"{path}: OK without a response")
        await stream.receive()
        return data
    finally:
        stream.cancel()
