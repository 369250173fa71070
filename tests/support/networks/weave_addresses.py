"""Peers that allocate addresses over a simulated mesh, which can lose and delay messages."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.weave.core.channel import Peer
from podwire.agents.weave.core.ipam.allocator import Allocator
from podwire.agents.weave.core.ipam.messages import NodeId
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

POOL = Prefix.parse("10.32.0.0/12")


class Message(NamedTuple):
    """A message in flight; ``kind`` is broadcast, unicast or gossip."""

    sender: int
    receiver: int
    kind: str
    data: bytes


class Node:
    """One peer: ``kube-0`` has the name 1, and so on."""

    def __init__(self, mesh: Mesh, number: int, quorum: int, pool: Prefix = POOL) -> None:
        self.mesh, self.name, self.quorum, self.pool = mesh, number + 1, quorum, pool
        self.nickname = f"kube-{number}"
        self.disk: str | None = None
        self.answers: list[str] = []
        self.start()

    def start(self) -> None:
        """Start, or start again, with what is on the disk."""
        rng = self.mesh.rng
        self.allocator = Allocator(
            NodeId(self.name, rng.getrandbits(64)),
            self.nickname,
            self.pool,
            quorum=self.quorum,
            rng=rng,
            wall_time=lambda: 0.0,
            save=self._save,
            stored=self.disk,
        )
        self.allocator.connect(self)

    def _save(self, text: str) -> None:
        self.disk = text

    # What the allocator sees of the mesh.

    @property
    def peers(self) -> Node:
        return self

    @property
    def own(self) -> Peer:
        return Peer(self.name, self.nickname)

    def get(self, name: int) -> Peer | None:
        if self.mesh.is_connected(self.name, name):
            return Peer(name, f"kube-{name - 1}")
        return None

    def all(self) -> list[Peer]:
        return [peer for name in sorted(self.mesh.nodes) if (peer := self.get(name))]

    def broadcast(self, data: bytes) -> None:
        for name in self.mesh.nodes:
            if name != self.name:
                self.mesh.send(Message(self.name, name, "broadcast", data))

    def passes_on(self, origin: int) -> bool:
        return False

    def unicast(self, peer: int, data: bytes) -> bool:
        return self.mesh.send(Message(self.name, peer, "unicast", data))

    # What a test does with it.

    def allocate(self, ident: str, subnet: Prefix | None = None) -> None:
        """Request an address; the response may come later."""
        self.allocator.allocate(ident, subnet or self.pool, self.answer)

    def answer(self, error: Exception | None) -> None:
        """Record the response to a request."""
        self.answers.append(str(error or "ok"))

    def addresses(self, ident: str) -> str:
        """The addresses of a container."""
        owned = self.allocator.owned.get(ident, ())
        return " ".join(format_ip(address.ip) for address in owned)


class Mesh:
    """All peers, and the messages between them; ``groups`` are those that reach each other."""

    def __init__(self, seed: int = 0) -> None:
        self.rng = random.Random(seed)
        self.nodes: dict[int, Node] = {}
        self.messages: list[Message] = []
        self.groups: list[set[int]] = []

    def add(self, number: int, quorum: int, pool: Prefix = POOL) -> Node:
        """Add ``kube-NUMBER``."""
        node = self.nodes[number + 1] = Node(self, number, quorum, pool)
        return node

    def part(self, groups: Iterable[Iterable[int]]) -> None:
        """Cut all links between groups of names."""
        self.groups = [{*group} for group in groups]

    def is_connected(self, one: int, other: int) -> bool:
        """True if one peer reaches the other."""
        both = {one, other}
        return both <= self.nodes.keys() and (
            not self.groups or any(both <= group for group in self.groups)
        )

    def send(self, message: Message) -> bool:
        """Send a message; return False if there is no path."""
        if not self.is_connected(message.sender, message.receiver):
            return False
        self.messages.append(message)
        return True

    def deliver(self, at: int = 0) -> None:
        """Deliver one message, if the link still works."""
        message = self.messages.pop(at)
        if not self.is_connected(message.sender, message.receiver):
            return
        receiver = self.nodes[message.receiver].allocator
        if message.kind == "unicast":
            receiver.receive_unicast(message.sender, message.data, now=0.0)
        elif message.kind == "broadcast":
            receiver.merge_broadcast(message.sender, message.data, now=0.0)
        else:
            receiver.merge_gossip(message.data, now=0.0)

    def run(self) -> None:
        """Deliver all messages."""
        while self.messages:
            self.deliver()

    def gossip(self) -> None:
        """Have each peer send its state to all others, as the mesh does every 30 s."""
        for node in self.nodes.values():
            for name in self.nodes:
                if name != node.name:
                    self.send(Message(node.name, name, "gossip", node.allocator.full_state()))
        self.run()

    def owned(self) -> dict[int, str]:
        """Return the holder of each address; fail if two hold the same."""
        found: dict[int, str] = {}
        for node in self.nodes.values():
            for ident, addresses in node.allocator.owned.items():
                for ip, _ in addresses:
                    assert ip not in found, f"{format_ip(ip)}: {found[ip]} and {ident}"
                    found[ip] = ident
        return found


def ranges(node: Node) -> Sequence[str]:
    """The own ranges of a peer, each as its first address and size."""
    return [
        f"{format_ip(start)}+{end - start}"
        for start, end in node.allocator.ring.owned_by(node.name)
    ]
