"""The events that ``Mesh.next_event`` returns."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from podwire.agents.weave.core.channel import Peer
    from podwire.agents.weave.core.mesh.connection import Connection


class ConnectWanted(NamedTuple):
    """A TCP connection to ``connection.address`` is to be opened.

    Then call ``opened`` or ``failed`` of the connection.
    """

    connection: Connection


class ConnectionAdded(NamedTuple):
    """A peer has introduced itself."""

    connection: Connection


class ConnectionEstablished(NamedTuple):
    """Frames pass in both directions."""

    connection: Connection


class ConnectionEnded(NamedTuple):
    """A connection is closed, or could not be opened; ``connection.close_reason`` has the cause."""

    connection: Connection


class PeerGone(NamedTuple):
    """A peer cannot be reached any more, and is forgotten."""

    peer: Peer


Event = ConnectWanted | ConnectionAdded | ConnectionEstablished | ConnectionEnded | PeerGone
