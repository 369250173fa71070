"""Tracks changes of other nodes and of blocks, and their effect on the kernel; pure.

The cost of a change is independent of cluster size: it is computed from a state that contains only
the changed node and its blocks, or only the changed block.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.calico.felix.core.network import network_of

if TYPE_CHECKING:
    from podwire.agents.calico.felix.core.model import Block, NodeInfo, State
    from podwire.agents.calico.felix.core.network import Network


class Difference(NamedTuple):
    """Routes and peers of what has changed, and for addresses of hosts whether a node has them."""

    before: Network
    after: Network
    hosts: dict[int, bool]


class OtherNodes:
    """All nodes but this one, and all blocks."""

    def __init__(self) -> None:
        self._nodes: dict[str, NodeInfo] = {}
        self._blocks: dict[str, Block] = {}
        # Keys of the blocks that a node has, or has borrowed from.
        self._blocks_of: dict[str, set[str]] = {}
        # How many of them have an address.
        self._hosts: Counter[int] = Counter()
        self._tunnels: Counter[int] = Counter()
        self._shared = False
        # Those that have changed, as they were.
        self._old_nodes: dict[str, NodeInfo | None] = {}
        self._old_blocks: dict[str, Block | None] = {}

    @property
    def have_changed(self) -> bool:
        """Since ``forget_changes``."""
        return bool(self._old_nodes or self._old_blocks)

    @property
    def share_tunnel_address(self) -> bool:
        """Whether a changed node has shared a tunnel address, which rules out ``difference``."""
        return self._shared

    def put_node(self, name: str, node: NodeInfo | None) -> None:
        """Note a node, or that there is none with a name."""
        old = self._nodes.pop(name, None)
        self._old_nodes.setdefault(name, old)
        if old is not None:
            self._count(old, -1)
        if node is not None:
            self._nodes[name] = node
            self._count(node, 1)

    def _count(self, node: NodeInfo, step: int) -> None:
        self._hosts[node.ip] += step
        self._tunnels[node.vxlan_address] += step
        if node.vxlan_address and self._tunnels[node.vxlan_address] - min(step, 0) > 1:
            self._shared = True
        for counts, address in ((self._hosts, node.ip), (self._tunnels, node.vxlan_address)):
            if not counts[address]:
                del counts[address]

    def put_block(self, key: str, block: Block | None) -> None:
        """Note a block, or that there is none at a key."""
        old = self._blocks.pop(key, None)
        self._old_blocks.setdefault(key, old)
        for name in _holders(old):
            self._blocks_of[name].remove(key)
            if not self._blocks_of[name]:
                del self._blocks_of[name]
        for name in _holders(block):
            self._blocks_of.setdefault(name, set()).add(key)
        if block is not None:
            self._blocks[key] = block

    def forget_changes(self) -> None:
        """Forget the changes, because the kernel has them or is about to get the full state."""
        self._old_nodes, self._old_blocks, self._shared = {}, {}, False

    def difference(self, state: State, me: NodeInfo) -> Difference:
        """Return the effect of the changes on the kernel, if everything else is as in ``state``."""
        keys = {*self._old_blocks}
        for name in self._old_nodes:
            keys |= self._blocks_of.get(name, set())
        blocks = {key: self._blocks.get(key) for key in sorted(keys)}
        names = {*self._old_nodes}
        for block in (*blocks.values(), *self._old_blocks.values()):
            names |= _holders(block)
        nodes = {name: self._nodes.get(name) for name in sorted(names)}

        def network(nodes: dict[str, NodeInfo | None], blocks: dict[str, Block | None]) -> Network:
            few = (me, *filter(None, nodes.values()))
            some = tuple(filter(None, blocks.values()))
            return network_of(replace(state, endpoints=(), nodes=few, blocks=some))

        changed = filter(None, (*self._old_nodes.values(), *map(nodes.get, self._old_nodes)))
        return Difference(
            network(nodes | self._old_nodes, blocks | self._old_blocks),
            network(nodes, blocks),
            {node.ip: node.ip == me.ip or node.ip in self._hosts for node in changed},
        )


def _holders(block: Block | None) -> set[str]:
    return set() if block is None else {block.node, *(name for _, name in block.borrowed)}
