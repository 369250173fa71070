"""Builds the values for direct tests of Weave's mesh.

Peer number N has the name N, the nickname "nN", the uid 100 + N and the address 10.0.0.N.
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

from podwire.agents.weave.core.channel import Peer, PeerConnection
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.mesh import Mesh
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.records import DEFINITIONS, emit_record, parse_payload
from podwire.agents.weave.core.mesh.settings import PORT, MeshSettings
from podwire.agents.weave.core.mesh.wire import Wire

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.weave.core.mesh.connection import Connection


def link(number: int, *, is_outbound: bool = True, is_established: bool = True) -> PeerConnection:
    port = PORT if is_outbound else 40000
    return PeerConnection(number, f"10.0.0.{number}:{port}", is_outbound, is_established)


def peer(number: int, links: Iterable[int] = (), **fields: Any) -> Peer:
    """Return the record of a peer with established connections to ``links``."""
    connections = tuple(map(link, links))
    return Peer(number, f"n{number}", 100 + number, 1, number, connections)._replace(**fields)


def payload(*peers: Peer) -> bytes:
    """Return a payload of the channel ``topology``."""
    return DEFINITIONS + b"".join(part for record in peers for part in emit_record(record))


def records_in(data: bytes) -> list[Peer]:
    return [record for record, _ in parse_payload(data, lambda record: True).records]


def new_mesh(name: int = 1, **settings: Any) -> Mesh:
    rng = random.Random(1)
    return Mesh(
        name,
        f"n{name}",
        MeshSettings(**settings),
        rng=rng,
        new_key=lambda: rng.randbytes(32),
        now=0.0,
    )


def run_until(mesh: Any, end: float) -> None:
    """Run the timers of a mesh, or of a stand-in with ``now`` and ``timers``."""
    while (at := mesh.timers.next_at()) is not None and at <= end:
        mesh.now = max(mesh.now, at)
        mesh.timers.run(mesh.now)
    mesh.now = end


def events_of(mesh: Mesh, kind: type = object) -> list[Any]:
    """Take all events of a mesh, and return those of one kind."""
    return [event for event in iter(mesh.next_event, None) if isinstance(event, kind)]


class Neighbour:
    """The other end of a connection, which introduces itself and then only follows orders.

    It connects to the mesh, unless it is given a ``connection`` that the mesh wants to open.
    ``uid`` becomes the uid of the connection.
    """

    def __init__(
        self,
        mesh: Mesh,
        record: Peer,
        connection: Connection | None = None,
        *,
        uid: int = 5,
        trusts_us: bool = False,
        overlays: tuple[str, ...] | None = ("sleeve",),
    ) -> None:
        self.mesh, self.name = mesh, record.name
        host = f"10.0.0.{record.name}"
        if connection is None:
            connection = mesh.accept(f"{host}:40000", now=mesh.now)
        else:
            connection.opened(now=mesh.now, datagram_address=(host, PORT))
        self.connection = connection
        introduction = Introduction(record, connection.uid ^ uid, trusts_us, overlays)
        self._wire = Wire(
            introduction.emit(),
            is_outbound=not connection.is_outbound,
            password=mesh.settings.password,
            private_key=bytes(range(32)),
        )
        self._frames = self._wire.receive_data(connection.data_to_send())
        connection.receive_data(self._wire.take_output(), now=mesh.now)
        # Discard the mesh's introduction and its first gossip.
        self.greeting = self.messages()[1:]

    def send(self, *messages: bytes) -> None:
        self.connection.receive_data(b"".join(map(self._wire.emit, messages)), now=self.mesh.now)

    def advertise(self, *records: Peer) -> None:
        self.send(Gossip("topology", self.name, payload(*records)).emit(Tag.GOSSIP))

    def establish(self) -> None:
        """Acknowledge the mesh's first heartbeat."""
        self.send(bytes((Tag.OVERLAY, 0, Tag.SLEEVE_ESTABLISHED)))

    def messages(self) -> list[bytes]:
        """Return what the mesh has sent since the last call."""
        messages, self._frames = self._frames, []
        while data := self.connection.data_to_send():
            messages += self._wire.receive_data(data)
        return messages

    def gossip(self, channel: str) -> list[tuple[Tag, Gossip]]:
        """Take all messages, and return those of one channel."""
        gossip = []
        for message in self.messages():
            if message[0] in (Tag.GOSSIP, Tag.UNICAST, Tag.BROADCAST):
                gossip.append((Tag(message[0]), Gossip.parse(message[0], message[1:])))
        return [(tag, message) for tag, message in gossip if message.channel == channel]

    def records(self) -> list[Peer]:
        """Take all messages, and return the topology records in them."""
        payloads = [message.payload for _, message in self.gossip("topology")]
        return [record for data in payloads for record in records_in(data)]
