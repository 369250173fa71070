"""The controller that ``network.networkPolicies`` adds to a node of flannel or gossip.

It has no unit: it keeps running while the network's daemon is down, and a restart of that daemon
repairs its rules.  It costs nothing until it is needed: it watches policies from the node's first
pod on, and the node has its chains only while the cluster has a policy.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.networkpolicy.core.policies import Layout
from podwire.agents.networkpolicy.keeper import PolicyKeeper
from podwire.emulator.host.control.wants import Wants, restart_command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.sandbox import PodAttachment, PodNetwork
    from podwire.agents.pod_network import Machine


class PolicyController:
    """Enforces NetworkPolicies for the pods of one node."""

    def __init__(self, machine: Machine, unit: str, pod_devices: str) -> None:
        """``unit`` is the network's daemon; for ``pod_devices``, see ``Layout``."""
        config = machine.config
        layout = Layout("network-policies", pod_devices, "POD-POLICY", "policy-", is_on_demand=True)
        self._machine = machine
        self._unit = unit
        self._has_daemon_run = False
        self._has_pods = asyncio.Event()
        self._keeper = PolicyKeeper(
            machine.kernel.root, layout, config.kubernetes_name, machine.env, config.families
        )

    def wrap(self, plugin: PodNetwork) -> PodNetwork:
        """Return a plugin that also applies the policies to each new pod."""
        return _PolicedPods(plugin, self._keeper, self._has_pods.set)

    async def run_with(self, network: Awaitable[None]) -> None:
        """Run concurrently with the pod network, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._run_keeper(), name="networkpolicy.keeper")
            await network

    async def _run_keeper(self) -> None:
        await self._has_pods.wait()
        await self._keeper.run(self._machine.config.kubeconfig, self._machine.servers)

    async def repair_before(self, daemon: Awaitable[None]) -> None:
        """Await one run of the network's daemon; each run after the first rewrites all rules."""
        if self._has_daemon_run:
            self._keeper.rewrite()
        self._has_daemon_run = True
        await daemon

    def wants(self) -> Wants:
        """Return the chains of the policies, for ``podwire diagnose``."""
        return Wants(self._unit, restart_command(self._unit), chains=self._keeper.chains())


class _PolicedPods:
    """A ``PodNetwork`` whose pods start only when their policies are in force."""

    def __init__(
        self, plugin: PodNetwork, policies: PolicyKeeper, expect_pod: Callable[[], None]
    ) -> None:
        self.expect_pod = expect_pod
        self._plugin = plugin
        self._policies = policies
        self._addresses: dict[str, str] = {}
        self.plugin_type = plugin.plugin_type
        self.conf_file: str = getattr(plugin, "conf_file", "")

    def ready(self) -> str | None:
        return self._plugin.ready()

    async def add(self, container_id: str, netns: str, pod: PodSpec) -> PodAttachment:
        self.expect_pod()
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
