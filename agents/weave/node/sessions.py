"""A router's connections to the other nodes, as sessions and for the viewers of its protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.pod_network.protocol import Belief, ProtocolReport, belief_of
from podwire.agents.weave.core.ipam.allocator import CHANNEL as IPAM
from podwire.agents.weave.core.ipam.messages import UnicastKind
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.sleeve import SILENCE_S
from podwire.agents.weave.core.mesh.topology_channel import NAME as TOPOLOGY
from podwire.agents.weave.settings import WEAVE
from podwire.emulator.host.control.wants import session

if TYPE_CHECKING:
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.agents.weave.core.mesh.mesh import Mesh
    from podwire.emulator.host.control.node_state import Session


def mesh_session(
    node: UnderlayEntry, connection: Connection | None, error: str, now: float
) -> Session:
    """Describe the connection to a node; ``error`` is why the last one failed."""
    if connection is None:
        state = "failed" if error else "connecting"
        return session(WEAVE, "mesh", node.ip, state, up=False, peer=node.name, error=error)
    sleeve = connection.sleeve
    # A connection is established as soon as the peer hears this node.
    is_heard = sleeve is not None and sleeve.is_heard
    is_up = connection.is_established and is_heard
    silent_s = 0.0 if sleeve is None else SILENCE_S - (sleeve.expires_at - now)
    return session(
        WEAVE,
        "mesh",
        node.ip,
        "established" if is_up else "pending",
        up=is_up,
        peer=node.name,
        error="" if is_up else error or "UDP heartbeats have not passed in both directions",
        timer=("heartbeat timeout", connection.expires_at - now),
        silent_for_s=silent_s,
    )


def report_message(report: ProtocolReport, kind: str, peer: str, message: bytes) -> None:
    """Report a message with its tag; this is one of ``Mesh.watchers``."""
    tag, label = message[0], "heartbeat" if message[0] == Tag.HEARTBEAT else "ack"
    text = ""
    if tag in (Tag.GOSSIP, Tag.UNICAST, Tag.BROADCAST):
        gossip = Gossip.parse(tag, message[1:])
        label = TOPOLOGY if gossip.channel == TOPOLOGY else "IPAM"
        is_request = gossip.payload.startswith(bytes((UnicastKind.SPACE_REQUEST,)))
        if tag == Tag.UNICAST and gossip.channel == IPAM and is_request:
            verb, direction = ("sends", "to") if kind == "sent" else ("receives", "from")
            text = f"{report.node} {verb} a request for pod addresses {direction} {peer}"
    report.message(kind, peer, label, text)


def belief(mesh: Mesh, name: int, session: Session, now: float) -> Belief:
    """Describe the connection to a peer, the route to it, and the newest of its records."""
    node, peer, records = mesh.topology.own.nickname, session["peer"], mesh.topology.records
    found = belief_of(node, peer, session, now)
    if name not in records:
        return found._replace(state="unreachable", tone="bad")
    hop = records.get(mesh.routes.unicast.get(name, 0))
    via = hop.nickname if hop else ""
    count = sum(each.is_established for each in records[name].connections)
    update = f"{peer} is connected to {count} of its peers (version {records[name].version})"
    if peer == node:
        return Belief("changed", "", f"{node} announces: {update}", update)
    if via not in ("", peer):
        text = f"{node} reaches {peer} only through {via}: {session['error'] or 'connecting'}"
        found = Belief("indirect", "warn", text)
    return found._replace(update=update, via=via)
