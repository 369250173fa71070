"""Joins the two halves of a connection: TCP, and the datagrams of sleeve."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh.messages import Tag
from podwire.agents.weave.core.mesh.sleeve import SleeveLink

if TYPE_CHECKING:
    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.agents.weave.core.mesh.dataplane import DataPlane
    from podwire.agents.weave.core.mesh.features import Introduction
    from podwire.agents.weave.core.mesh.settings import MeshSettings
    from podwire.agents.weave.core.mesh.topology import Topology
    from podwire.emulator.net.stack.timers import Timers

    class ForwardingMesh(Protocol):
        """What a sleeve link needs of its ``Mesh``."""

        now: float
        timers: Timers
        settings: MeshSettings
        topology: Topology
        data_plane: DataPlane

        @property
        def patience_s(self) -> float: ...
        def established(self, connection: Connection) -> None: ...


OVERLAY: Final = "sleeve"


def start_sleeve(mesh: ForwardingMesh, connection: Connection, remote: Introduction) -> None:
    """Begin to exchange datagrams with a peer that has introduced itself."""
    is_trusted = connection.trusts_peer and remote.trusts_us
    key = None if is_trusted else connection.wire.session_key
    connection.is_encrypted = key is not None

    def reply(tag: int, message: bytes) -> None:
        if remote.overlays is None:
            connection.put(bytes((tag,)) + message)
        else:
            # 0 is the place of sleeve among the overlays that both have.
            connection.send(Tag.OVERLAY, bytes((0, tag)) + message)

    def silent() -> None:
        # Programs made with the mesh library alone have no data plane: they can stay.
        if remote.overlays is not None or link.is_heard:
            connection.close(MeshError("timed out waiting for UDP heartbeat"))

    link = connection.sleeve = SleeveLink(
        mesh.topology.own.name.to_bytes(6, "big"),
        remote.peer.name.to_bytes(6, "big"),
        uid=connection.uid,
        is_outbound=connection.is_outbound,
        key=key,
        underlay_mtu=mesh.settings.underlay_mtu,
        address=connection.datagram_address,
        timers=mesh.timers,
        clock=lambda: mesh.now,
        reply=reply,
        on_established=lambda: mesh.established(connection),
        on_silent=silent,
        on_output=mesh.data_plane.has_output,
        patience_s=mesh.patience_s,
        on_heartbeat=connection.notify,
    )
    mesh.data_plane.add(remote.peer.name, link)
    link.start()
