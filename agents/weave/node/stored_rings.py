"""Reads the rings that separately started nodes have stored in the cluster's directory.

Such nodes may never run at the same time, so gossip can miss a donation or a takeover.  A node that
acted on an outdated ring would claim another's range, which splits the mesh permanently.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.weave.core.ipam.messages import GossipState, emit_state
from podwire.agents.weave.core.ipam.ring import RingError
from podwire.agents.weave.core.ipam.storage import STORE, parse_stored
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.core.ipam.messages import RingState
    from podwire.emulator.host.role import RoleEnv


class StoredRings:
    """``disks`` is the directory that holds the nodes' root directories."""

    def __init__(self, allocator: Allocator, disks: Path, env: RoleEnv) -> None:
        self._allocator = allocator
        self._disks = disks
        self._env = env

    def read(self) -> dict[str, RingState]:
        """Return the rings on the nodes' disks, by node name."""
        rings = {}
        for path in sorted(self._disks.glob(f"*/{STORE}")):
            try:
                ring = parse_stored(path.read_text(), None, self._allocator.ring.addresses).ring
            except OSError, ValueError, UsageError:
                # The file's own node reports it, and does not use it either.
                continue
            if ring.entries:
                rings[path.relative_to(self._disks).parts[0]] = ring
        return rings

    def merge(self) -> None:
        """Merge the rings as if their nodes had gossiped them."""
        # An unusable file is no conflict with a running peer.
        conflict = self._allocator.conflict
        now = asyncio.get_running_loop().time()
        for node, ring in self.read().items():
            state = GossipState(int(self._env.clock.time()), {ring.peer: node}, None, ring)
            try:
                self._allocator.merge_gossip(emit_state(state), now=now)
            except RingError as error:
                self._env.log.warning("ignoring the stored ring of %s: %s", node, error)
        self._allocator.conflict = conflict
