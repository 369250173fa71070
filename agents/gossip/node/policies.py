"""A gossip node that also enforces NetworkPolicies (``network.networkPolicies``).

The rules match only the veths of the node's own pods.  A relayed packet enters and leaves by the
tunnel, so the relay does not filter it.  The two pods' nodes do, and they see both directions of a
connection whichever paths these take.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.cni.core.conf import INTERFACE_PREFIX
from podwire.agents.gossip.node.assembly import GossipNode
from podwire.agents.gossip.settings import GOSSIP
from podwire.agents.pod_network.policy_controller import PolicyController

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv


class GossipWithPolicies(GossipNode):
    """See ``NodeNetwork``."""

    def __init__(self, network: GossipNetworkSettings, machine: Machine) -> None:
        super().__init__(network, machine)
        self._policies = PolicyController(machine, GOSSIP, f"{INTERFACE_PREFIX}+")
        self.plugin = self._policies.wrap(self.plugin)

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Run the gossip daemon and the policy controller."""
        await self._policies.run_with(super().run(daemon_env))

    async def _run_daemon(self, env: RoleEnv) -> None:
        await self._policies.repair_before(super()._run_daemon(env))

    def wants(self) -> Sequence[Wants]:
        """Add the chains of the policies."""
        return [*super().wants(), self._policies.wants()]
