"""Takes over the addresses of peers whose Node was deleted, as upstream's kube-utils does.

The API server is queried only about unreachable peers: while all are reachable it is not needed,
and a Node that was deleted by mistake keeps its addresses as long as its machine runs.

Unlike upstream, it also takes over from an *orphan*: a former node that owns addresses, but is
missing from the peer list.  It has left during a partition, has received a range after it left, or
has never reached the API server.  An external peer, which never was a node, keeps its addresses.
"""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.weave.core import peer_list
from podwire.agents.weave.core.mesh.names import format_name
from podwire.emulator.base.notices import API_SERVER, level_of
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import CONFIGMAPS, NODES
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.weave.node.addresses import Addresses
    from podwire.agents.weave.node.known_nodes import KnownNodes
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.aio.stack_servers import ServerNetwork

    Change = Callable[[Mapping[str, str]], Mapping[str, str] | None]

# Nodes that start together spread their reads of the list over this time.
SPREAD_S: Final = 5.0
# A node that joins later waits at most this long to be listed, before it owns addresses.
LIST_WITHIN_S: Final = 5.0
# The interval of queries for the Node of an unreachable peer.  It is multiplied by the number of
# peers, so that their total rate is constant.
POLL_S: Final = 1.0
RETRY_S: Final = 5.0
# The pause after another node has changed the list at the same time.
CONFLICT_S: Final = 0.5
# The interval of checks for a ring that has arrived with an owner which was already unreachable.
RECHECK_S: Final = 30.0
# An orphan may have a successor behind a partition, so all nodes must be reachable for this long.
# It exceeds the minute in which a silent connection still counts as a route.
ORPHAN_S: Final = 70.0


class Takeover:
    """What one peer does; ``is_reached`` reports whether the mesh has a route to a peer."""

    def __init__(
        self,
        peer: int,
        known: KnownNodes,
        addresses: Addresses,
        env: RoleEnv,
        is_reached: Callable[[int], bool],
    ) -> None:
        self._known = known
        cluster = known.initial_peer_list()
        self._peer, self._node = peer, cluster[peer]
        self._cluster = {format_name(each): node for each, node in cluster.items()}
        self._addresses = addresses
        self._env = env
        self._is_reached = is_reached
        # Called immediately before a takeover, to bring the ring up to date.
        self.before_takeover: Callable[[], None] = lambda: None
        self._client: RestClient | None = None
        self._is_listed = asyncio.Event()
        # Peers that have lost their addresses, but are still in the list.
        self._taken: set[int] = set()
        self._peer_gone = asyncio.Event()
        # Since when each orphan has been one, while all nodes were reachable.
        self._orphaned_at: dict[int, float] = {}

    def peer_gone(self) -> None:
        """Handle a peer that has become unreachable."""
        self._peer_gone.set()
        self._orphaned_at.clear()

    async def until_listed(self) -> None:
        """Wait until others can find out that this node is gone, if the API server answers."""
        await wait_for_event(self._is_listed, LIST_WITHIN_S)

    async def run(
        self, kubeconfig: KubeConfig, servers: ServerNetwork | None, *, joins_alone: bool
    ) -> None:
        """Monitor unreachable peers, and take over from deleted Nodes, until cancelled.

        With ``joins_alone``, no other node starts at the same time, so there is no initial delay.
        """
        rng = self._env.rng
        async with RestClient(
            kubeconfig,
            rng=rng,
            user_agent="weave-kube-utils",
            notices=self._env.server(API_SERVER),
            network=servers,
        ) as client:
            self._client = client
            await asyncio.sleep(0 if joins_alone else rng.random() * SPREAD_S)
            while True:
                try:
                    await self._work()
                except (ApiError, ApiUnreachableError) as error:
                    level = level_of(error)
                    self._env.log.log(level, "cannot update the peer list: %s", error)
                    await asyncio.sleep(RETRY_S)

    async def elect_founder(self) -> int | None:
        """Return the founder of the ring, which is the first peer to call this.

        ``run`` must have started.  Raises ApiError and ApiUnreachableError.
        """
        own = format_name(self._peer)
        elect = functools.partial(peer_list.elect_founder, peer=own, cluster=self._cluster)
        if await self._change(elect):
            return self._peer
        listed = _annotations(await self._read())
        founder = peer_list.founder_of(listed)
        if founder is not None and (node := peer_list.nodes_of(listed).get(format_name(founder))):
            self._addresses.allocator.nicknames.setdefault(founder, node)
        return founder

    async def leave(self) -> None:
        """This node is removed: take it from the list.  Raises ApiError, ApiUnreachableError."""
        if self._client is not None:
            await self._change(functools.partial(peer_list.remove, peer=format_name(self._peer)))

    async def _work(self) -> None:
        """Perform the pending work, or wait until there is some."""
        if not self._is_listed.is_set():
            own = format_name(self._peer)
            await self._change(functools.partial(peer_list.add, peer=own, cluster=self._cluster))
            self._is_listed.set()
        for peer in sorted(self._taken):
            await self._change(functools.partial(peer_list.remove, peer=format_name(peer)))
            self._taken.discard(peer)
        self._peer_gone.clear()
        while not (self.missing() or self._peer_gone.is_set()):
            self._orphaned_at.clear()
            await wait_for_event(self._peer_gone, RECHECK_S)
        await asyncio.sleep(self._env.rng.random() * 2 * POLL_S * self._count_reached())
        if missing := self.missing():
            annotations = _annotations(await self._read())
            nodes = peer_list.nodes_of(annotations)
            for peer in missing:
                node = nodes.get(format_name(peer))
                if node is not None and await self._is_gone(node):
                    await self._take_over(peer, node)
            await self._take_over_orphans(await self._find_orphans(annotations), nodes)

    async def _find_orphans(self, annotations: Mapping[str, str]) -> dict[int, str]:
        """Return the Nodes of the orphans, and record those that only this node may know."""
        listed = peer_list.nodes_of(annotations)
        recorded = peer_list.nodes_of(annotations, peer_list.UNLISTED)
        orphans = {}
        for peer in self.missing():
            name = format_name(peer)
            if name in listed:
                continue
            if name in recorded:
                orphans[peer] = recorded[name]
            elif node := self._known.past_and_present().get(peer):
                orphans[peer] = node
                await self._change(functools.partial(peer_list.note_unlisted, nodes={name: node}))
        return orphans

    async def _take_over_orphans(
        self, orphans: Mapping[int, str], listed: Mapping[str, str]
    ) -> None:
        """Take over from the orphans, once that is safe."""
        peers = filter(self._is_reached, self._addresses.allocator.nicknames)
        reached = {self._node, *(listed.get(format_name(peer)) for peer in peers)}
        for node in listed.values():
            if orphans and node not in reached and not await self._is_gone(node):
                orphans = {}
        now = self._env.clock.monotonic()
        self._orphaned_at = {peer: self._orphaned_at.get(peer, now) for peer in orphans}
        for peer in [peer for peer in orphans if now - self._orphaned_at[peer] >= ORPHAN_S]:
            name, node = format_name(peer), orphans[peer]
            # A reachable node of this name is its replacement.
            if node in reached or await self._is_gone(node):
                await self._change(functools.partial(peer_list.add_orphan, peer=name, node=node))
                await self._take_over(peer, node)

    def missing(self) -> list[int]:
        """Return the peers that own addresses and are unreachable."""
        owners = self._addresses.allocator.ring.peers() - {self._peer}
        return sorted(peer for peer in owners if not self._is_reached(peer))

    def _count_reached(self) -> int:
        return sum(map(self._is_reached, self._addresses.allocator.ring.peers() | {self._peer}))

    async def _is_gone(self, node: str) -> bool:
        """True if there is no such Node, or if it is this one, which had another address before."""
        assert self._client is not None
        if node == self._node:
            return True
        try:
            await self._client.get(NODES, "", node)
        except ApiError as error:
            if not error.is_not_found:
                raise
            return True
        return False

    async def _take_over(self, peer: int, node: str) -> None:
        name, own = format_name(peer), format_name(self._peer)
        if await self._change(functools.partial(peer_list.begin_takeover, peer=name, taker=own)):
            self.before_takeover()
            count = self._addresses.take_over(name)
            self._taken.add(peer)
            self._env.log_event("addresses taken over", f"{count} from deleted node {node}")

    # -- the ConfigMap -----------------------------------------------------------------------------

    async def _read(self) -> dict[str, Any] | None:
        assert self._client is not None
        try:
            return await self._client.get(CONFIGMAPS, peer_list.NAMESPACE, peer_list.CONFIG_MAP)
        except ApiError as error:
            if not error.is_not_found:
                raise
            return None

    async def _change(self, change: Change) -> bool:
        """Update the annotations, retrying on conflicts; False if ``change`` returns None."""
        assert self._client is not None
        while True:
            found = await self._read()
            before = _annotations(found)
            after = change(before)
            if after is None or after == before:
                return after is not None
            document = found or {"apiVersion": "v1", "kind": "ConfigMap"}
            names = {"namespace": peer_list.NAMESPACE, "name": peer_list.CONFIG_MAP}
            metadata = {**document.get("metadata", names), "annotations": dict(after)}
            write = self._client.create if found is None else self._client.update
            try:
                await write(CONFIGMAPS, {**document, "metadata": metadata})
            except ApiError as error:
                if not (error.is_conflict or error.is_already_exists):
                    raise
                await asyncio.sleep(self._env.rng.random() * CONFLICT_S)
            else:
                return True


def _annotations(document: Mapping[str, Any] | None) -> Mapping[str, str]:
    found: Mapping[str, str] = ((document or {}).get("metadata") or {}).get("annotations") or {}
    return found
