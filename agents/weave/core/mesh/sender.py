"""The sending side of a gossip channel."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from podwire.agents.weave.core.channel import Peers
    from podwire.agents.weave.core.mesh.carried import Carried
    from podwire.agents.weave.core.mesh.routes import Routes
    from podwire.agents.weave.core.mesh.topology import Topology

    class SendingMesh(Protocol):
        """What a sender needs of its ``Mesh``."""

        topology: Topology
        routes: Routes

        def broadcast(self, channel: Carried, origin: int, update: bytes) -> None: ...
        def unicast(self, channel: Carried, peer: int, data: bytes) -> bool: ...


class Sender:
    """See ``ChannelSender``."""

    def __init__(self, mesh: SendingMesh, channel: Carried) -> None:
        self._mesh, self._channel = mesh, channel

    @property
    def peers(self) -> Peers:
        return self._mesh.topology

    def broadcast(self, data: bytes) -> None:
        self._mesh.broadcast(self._channel, self._mesh.topology.own.name, data)

    def passes_on(self, origin: int) -> bool:
        return bool(self._mesh.routes.gossip_broadcast(origin))

    def unicast(self, peer: int, data: bytes) -> bool:
        return self._mesh.unicast(self._channel, peer, data)
