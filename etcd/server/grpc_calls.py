"""State of the calls in progress on a gRPC connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.etcd.core import grpc

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Sequence

    from podwire.etcd.core.counts import MethodCounts
    from podwire.etcd.core.errors import EtcdError
    from podwire.etcd.core.http2.hpack import Header
    from podwire.etcd.server.auth import Credentials
    from podwire.etcd.server.grpc_server import GrpcServerConnection
    from podwire.etcd.server.services import Unary
    from podwire.etcd.server.streams import StreamCall


class Route(NamedTuple):
    """A parsed header block of a request; cached, because clients repeat them."""

    path: str
    # None: a streaming call or an unknown method.
    method: Unary | None
    counts: MethodCounts
    headers: Sequence[Header]
    grpc: bool
    encoding: bytes
    timeout: bytes | None


class UnaryCall:
    """A unary call whose request did not arrive in a single frame."""

    __slots__ = ("counts", "reader", "route")

    def __init__(self, route: Route, max_message: int) -> None:
        self.route = route
        self.counts = route.counts
        self.reader = grpc.MessageReader(max_message, route.encoding)


class Stream:
    """The responses of a streaming call (``streams.Reply``)."""

    __slots__ = (
        "_connection",
        "_credentials",
        "_id",
        "call",
        "counts",
        "deadline",
        "reader",
        "started",
    )

    def __init__(
        self,
        connection: GrpcServerConnection,
        stream_id: int,
        credentials: Credentials,
        counts: MethodCounts,
        encoding: bytes,
    ) -> None:
        self._connection = connection
        self._id = stream_id
        self._credentials = credentials
        self.counts = counts
        self.reader = grpc.MessageReader(connection.max_message, encoding)
        self.call: StreamCall | None = None
        self.deadline: asyncio.TimerHandle | None = None
        self.started = False

    def authorize(self, path: str, request: object) -> None:
        self._connection.auth.authorize(path, request, self._credentials)

    def send(self, payload: bytes) -> None:
        self._connection.send_response(self._id, payload, False)
        self._connection.flush_later()

    def send_durable(self, payload: bytes) -> None:
        connection = self._connection
        connection.member.respond(connection, self._id, payload, final=False)

    def respond(self, payload: bytes) -> None:
        connection = self._connection
        connection.member.respond(connection, self._id, payload)
        connection.flush_later()

    def writable(self) -> bool:
        return self._connection.writable(self._id)

    def finish(self, error: EtcdError | None = None) -> None:
        self._connection.end_stream(self._id, error)


class BufferedRequest(grpc.MessageReader):
    """Holds a complete request whose END_STREAM has not arrived."""

    __slots__ = ("messages",)

    def __init__(self, messages: list[bytes]) -> None:
        super().__init__(0)
        self.messages = messages
        self.held = sum(map(len, messages))
