"""A flannel node that also enforces NetworkPolicies (``network.networkPolicies``)."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.flannel.node.assembly import FlannelNode
from podwire.agents.networkpolicy.core.policies import Layout
from podwire.agents.networkpolicy.keeper import PolicyKeeper
from podwire.emulator.host.control.wants import Wants, restart_command
from podwire.emulator.net.faults import FLANNELD

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.flannel.node.daemon import FlannelConfig
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.sandbox import PodAttachment, PodNetwork
    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.emulator.host.role import RoleEnv

LAYOUT: Final = Layout("network-policies", "cni0", "POD-POLICY", "policy-")


class FlannelWithPolicies(FlannelNode):
    """See ``NodeNetwork``."""

    def __init__(self, machine: Machine) -> None:
        super().__init__(machine)
        node_name = machine.config.kubernetes_name
        self._policies = PolicyKeeper(
            machine.kernel.root, LAYOUT, node_name, machine.env, machine.config.families
        )
        self.plugin = _PolicedPods(self.plugin, self._policies)

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Run flanneld and the policy controller."""
        machine = self._machine
        async with asyncio.TaskGroup() as group:
            policies = self._policies.run(machine.config.kubeconfig, machine.servers)
            group.create_task(policies, name="flannel.policies")
            await super().run(daemon_env)

    async def _run_flanneld(self, flannel: FlannelConfig, env: RoleEnv) -> None:
        try:
            await super()._run_flanneld(flannel, env)
        finally:
            # The policy controller has no unit, so restarting flanneld repairs its rules.
            self._policies.rewrite()

    def wants(self) -> Sequence[Wants]:
        """Also the chains of the policies."""
        own = Wants(FLANNELD, restart_command(FLANNELD), chains=self._policies.chains())
        return [*super().wants(), own]


class _PolicedPods:
    """A ``PodNetwork`` whose pods start only when their policies are in force."""

    def __init__(self, plugin: PodNetwork, policies: PolicyKeeper) -> None:
        self._plugin = plugin
        self._policies = policies
        self._addresses: dict[str, str] = {}
        self.plugin_type = plugin.plugin_type

    def ready(self) -> str | None:
        return self._plugin.ready()

    async def add(self, container_id: str, netns: str, pod: PodSpec) -> PodAttachment:
        await self._policies.until_known(pod.obj)
        attachment = await self._plugin.add(container_id, netns, pod)
        self._addresses[container_id] = attachment.ip
        self._policies.protect(pod.obj, *getattr(attachment, "ips", (attachment.ip,)))
        return attachment

    async def delete(self, container_id: str, netns: str) -> None:
        await self._plugin.delete(container_id, netns)
        self._forget(container_id)

    async def collect(self, live: list[str]) -> tuple[str, ...]:
        dead = await self._plugin.collect(live)
        for container_id in dead:
            self._forget(container_id)
        return dead

    def _forget(self, container_id: str) -> None:
        if ip := self._addresses.pop(container_id, None):
            self._policies.delete_pod(ip)
