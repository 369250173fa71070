"""Gets the first ring for a separately started node.

Such nodes cannot vote: none knows how many will ever run, so no quorum is both reachable and safe.
Instead, the first node to write its name to the peer list's ConfigMap is the founder, which owns
the whole range, as with upstream's ``--ipalloc-init seed=``.  The others request addresses.

A ring on any node's disk takes precedence, because a vote may have chosen it, or etcd may be new.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.mesh.names import format_name
from podwire.agents.weave.node.mesh_startup import until_ring
from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError

if TYPE_CHECKING:
    import asyncio

    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.node.stored_rings import StoredRings
    from podwire.agents.weave.node.takeover import Takeover
    from podwire.emulator.host.role import RoleEnv

# How long a node waits for a peer to send a ring that exists.
GOSSIP_WAIT_S: Final = 10.0
# The interval of requests while the API server is unavailable.
RETRY_S: Final = 1.0


class Founding:
    """``changed`` is set when the ring changes."""

    def __init__(
        self,
        allocator: Allocator,
        takeover: Takeover,
        stored: StoredRings,
        changed: asyncio.Event,
        env: RoleEnv,
    ) -> None:
        self._allocator = allocator
        self._takeover = takeover
        self._stored = stored
        self._changed = changed
        self._env = env

    async def obtain_ring(self, own: int) -> None:
        """Return when the allocator of the peer ``own`` has the cluster's current ring."""
        allocator = self._allocator
        while not allocator.has_ring:
            founder = await self._elect_founder()
            if founder != own:
                await until_ring(allocator, self._changed, GOSSIP_WAIT_S)
            if not allocator.has_ring:
                self._create_ring(founder)
        self._stored.merge()
        self._takeover.peer_gone()

    def _create_ring(self, founder: int | None) -> None:
        """Create the ring without peers; any node needs it to take over from deleted Nodes."""
        self._stored.merge()
        if not self._allocator.has_ring and founder is not None:
            self._allocator.found_ring((founder,))
        self._warn_of_unreachable_owners()

    def _warn_of_unreachable_owners(self) -> None:
        owners, nicknames = self._allocator.ring.peers(), self._allocator.nicknames
        if owners and set(self._takeover.missing()) == owners:
            self._env.log.warning(
                "all pod addresses belong to unreachable nodes (%s); start one of them, or, if one "
                "will not return, delete its Node or run 'weave rmpeer NAME' on this node",
                ", ".join(sorted(nicknames.get(peer) or format_name(peer) for peer in owners)),
            )

    async def _elect_founder(self) -> int | None:
        """Return the founder, or None as soon as a ring is known to exist."""
        is_failing = False
        while not (self._allocator.has_ring or self._stored.read()):
            try:
                return await self._takeover.elect_founder()
            except (ApiError, ApiUnreachableError) as error:
                if not is_failing:
                    self._env.log.log(level_of(error), "cannot create the first ring: %s", error)
                is_failing = True
                await until_ring(self._allocator, self._changed, RETRY_S)
        return None
