"""Maps peers to Kubernetes Nodes, and elects the peer that takes over from a deleted Node.

As upstream, both are stored in annotations of one ConfigMap, which has a new version for each
change: of several peers that want the addresses of the same one, only one can write its name.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

    Annotations = Mapping[str, str]

NAMESPACE: Final = "kube-system"
CONFIG_MAP: Final = "weave-net"
PREFIX: Final = "kube-peers.weave.works/"
PEERS: Final = f"{PREFIX}peers"
# The nodes that are missing from that list, in the same format, the latest last.  They can own
# addresses, and only this distinguishes them from external peers.
UNLISTED: Final = "podwire/unlisted-peers"
MAX_UNLISTED: Final = 256
# Names the peer that owned the whole first ring, if nodes were started separately.
FOUNDER: Final = "podwire/ipalloc-init"
_SEED: Final = re.compile(r"seed=((?:[0-9a-f]{2}:){5}[0-9a-f]{2})")


def nodes_of(annotations: Annotations, key: str = PEERS) -> dict[str, str]:
    """The names of the Nodes, by those of their peers.

    A damaged list counts as empty: nodes add themselves to a new one when they start.
    """
    try:
        peers = json.loads(annotations.get(key, "{}")).get("Peers") or ()
        return {str(each["PeerName"]): str(each["NodeName"]) for each in peers}
    except AttributeError, KeyError, TypeError, ValueError:
        return {}


def add(annotations: Annotations, peer: str, cluster: Mapping[str, str]) -> dict[str, str]:
    """A peer has started.  Any claim on its addresses is cancelled.

    ``cluster`` has the Nodes of all known peers.  The peer that creates the list adds all of them,
    because a peer can own addresses and fail before it has written anything.  Peers that are
    missing from an existing list were taken over, and are not added.
    """
    changed = {key: value for key, value in annotations.items() if key != _taker(peer)}
    nodes = nodes_of(annotations)
    if PEERS not in annotations:
        changed[PEERS] = _write(cluster)
    elif nodes.get(peer) != cluster[peer]:
        changed[PEERS] = _write(nodes | {peer: cluster[peer]})
    return changed


def founder_of(annotations: Annotations) -> int | None:
    """Return the founder of the ring; None if there is no valid entry."""
    match = _SEED.fullmatch(annotations.get(FOUNDER, ""))
    return None if match is None else int(match[1].replace(":", ""), 16)


def elect_founder(
    annotations: Annotations, peer: str, cluster: Mapping[str, str]
) -> dict[str, str] | None:
    """Make a peer the founder, and list it for a takeover; None if there is a founder."""
    if founder_of(annotations) is not None:
        return None
    return add(annotations, peer, cluster) | {FOUNDER: f"seed={peer}"}


def begin_takeover(annotations: Annotations, peer: str, taker: str) -> dict[str, str] | None:
    """Record the peer that takes over the addresses; None if another one does or has done it."""
    nodes, other = nodes_of(annotations), annotations.get(_taker(peer), taker)
    if peer not in nodes or (other != taker and other in nodes):
        return None
    return {**annotations, _taker(peer): taker}


def note_unlisted(annotations: Annotations, nodes: Mapping[str, str]) -> dict[str, str]:
    """Record that these peers are or were nodes of the cluster."""
    earlier = (each for each in nodes_of(annotations, UNLISTED).items() if each[0] not in nodes)
    latest = [*earlier, *nodes.items()][-MAX_UNLISTED:]
    return {**annotations, UNLISTED: _write(dict(latest))}


def add_orphan(annotations: Annotations, peer: str, node: str) -> dict[str, str]:
    """List a peer that owns addresses but is gone, so that one other peer can take over."""
    return {**annotations, PEERS: _write({peer: node} | nodes_of(annotations))}


def remove(annotations: Annotations, peer: str) -> dict[str, str]:
    """Unlist a peer that owns nothing more, and cancel the takeovers that it has begun."""
    kept = {
        key: value for key, value in annotations.items() if key != _taker(peer) and value != peer
    }
    nodes = nodes_of(annotations)
    node = nodes.pop(peer, None)
    if node is None:
        return kept
    return note_unlisted(kept | {PEERS: _write(nodes)}, {peer: node})


def _taker(peer: str) -> str:
    """The annotation that names who takes over a peer; keys cannot have colons."""
    return PREFIX + peer.replace(":", "_")


def _write(nodes: Mapping[str, str]) -> str:
    peers = [{"PeerName": peer, "NodeName": node} for peer, node in nodes.items()]
    return json.dumps({"Peers": peers}, separators=(",", ":"))
