"""Keeps a node's configuration current while nodes join and leave the full mesh (pure).

Each change computes one session and its text, whatever the mesh size; other sessions are copied.
"""

from __future__ import annotations

import bisect
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.calico.confd.core.peering import MESH, is_in_mesh, mesh_of
from podwire.agents.calico.confd.core.render import render, session_text
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.bird.core.config import SpeakerConfig
    from podwire.agents.calico.confd.core.peering import Secret
    from podwire.agents.calico.confd.core.plan import BgpPlan
    from podwire.agents.calico.confd.core.speaker import SpeakerConfigs
    from podwire.agents.calico.confd.core.state import BgpNode, State


class Mesh:
    """Starts from ``full``, the last configuration that ``configs`` created for the plan."""

    def __init__(
        self,
        state: State,
        plan: BgpPlan,
        configs: SpeakerConfigs,
        passwords: Mapping[Secret, str],
        full: SpeakerConfig,
    ) -> None:
        self._state, self._configs, self._passwords, self._full = state, configs, passwords, full
        # The mesh's sessions come first, in the order of their nodes' names.
        self._names = [node.name for node in state.nodes if is_in_mesh(state, plan.node, node)]
        self._sessions = list(full.bgp)
        self._addresses = {peer.ip for peer in plan.peers if peer.kind == MESH}
        # Else two nodes have one address, or a session was left out or waits for its password.
        self._is_regular = (
            len(self._addresses) == len(self._names)
            and len(full.bgp) == len(plan.peers)
            and not any(session.disabled for session in full.bgp)
        )
        # The files leave out what BIRD would reject, and sessions whose password is not read yet.
        spoken = {session.name for session in full.bgp if not session.disabled}
        peers = [peer for peer in plan.peers if peer.name in spoken]
        self._peers = [peer for peer in peers if peer.kind == MESH]
        self._plan = replace(plan, peers=tuple(peer for peer in peers if peer.kind != MESH))
        # Those of ``_peers``, from when the files were first asked for.
        self._texts: list[str] | None = None

    def change(self, nodes: Mapping[str, BgpNode | None]) -> SpeakerConfig | None:
        """The configuration with these other nodes, None for each that has gone.

        Returns None if that requires a full configuration; the files may then lack these nodes.
        """
        if not self._is_regular:
            return None
        for name in nodes:
            self._remove(name)
        if not all(self._add(node) for node in nodes.values() if node is not None):
            return None
        return replace(self._full, bgp=tuple(self._sessions))

    def files(self) -> dict[str, str]:
        """See ``render``."""
        if self._texts is None:
            self._texts = [session_text(self._plan, peer, self._passwords) for peer in self._peers]
        return render(self._plan, self._passwords, mesh=self._texts)

    def _remove(self, name: str) -> None:
        at = bisect.bisect_left(self._names, name)
        if self._names[at : at + 1] == [name]:
            self._addresses.remove(self._peers[at].ip)
            del self._names[at], self._peers[at], self._sessions[at]
            if self._texts is not None:
                del self._texts[at]

    def _add(self, node: BgpNode) -> bool:
        for peer in mesh_of(self._state, self._plan.node, (node,)):
            try:
                session = self._configs.session(self._plan, peer, self._passwords)
            except UsageError:
                return False
            if session.disabled or peer.ip in self._addresses:
                return False
            at = bisect.bisect_left(self._names, node.name)
            self._addresses.add(peer.ip)
            self._names.insert(at, node.name)
            self._peers.insert(at, peer)
            self._sessions.insert(at, session)
            if self._texts is not None:
                self._texts.insert(at, session_text(self._plan, peer, self._passwords))
        return True
