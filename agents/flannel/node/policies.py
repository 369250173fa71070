"""A flannel node that also enforces NetworkPolicies (``network.networkPolicies``)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.flannel.node.assembly import FlannelNode
from podwire.agents.pod_network.policy_controller import PolicyController
from podwire.emulator.net.faults import FLANNELD

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.flannel.node.daemon import FlannelConfig
    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv


class FlannelWithPolicies(FlannelNode):
    """A flannel node that also enforces NetworkPolicies, which flannel itself does not."""

    def __init__(self, machine: Machine) -> None:
        super().__init__(machine)
        self._policies = PolicyController(machine, FLANNELD, "cni0")
        self.plugin = self._policies.wrap(self.plugin)

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Run flanneld and the policy controller."""
        await self._policies.run_with(super().run(daemon_env))

    async def _run_flanneld(self, flannel: FlannelConfig, env: RoleEnv) -> None:
        await self._policies.repair_before(super()._run_flanneld(flannel, env))

    def wants(self) -> Sequence[Wants]:
        """Add the chains of the policies."""
        return [*super().wants(), self._policies.wants()]
