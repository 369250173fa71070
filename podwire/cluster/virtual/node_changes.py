"""Starts and stops the simulated hosts of nodes that are added, removed or restarted."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.cluster.components.nodes import node_configs, nodes_of
from podwire.cluster.supervisor.node_changes import STOP_GRACE_S, NodeChanges
from podwire.cluster.supervisor.process_faults import give_back
from podwire.cluster.virtual.hosts import NodeHost, check_started
from podwire.emulator.base import task_order
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.faults import SLOW

if TYPE_CHECKING:
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.cluster.virtual.cluster import VirtualCluster
    from podwire.cluster.virtual.hosts import SharedInfrastructure

POLL_S: Final = 0.05
HANG_POLL_S: Final = 1.0
# The time that a process takes to exit, in which its last packets arrive.
EXIT_S: Final = 0.02


class HostChanges(NodeChanges):
    """Changes which hosts a virtual cluster has."""

    def __init__(self, cluster: VirtualCluster, site: SharedInfrastructure) -> None:
        env = site.world.env("supervisor")
        super().__init__(cluster, env.log, site.control, env.rng)
        self._cluster = cluster
        self._site = site

    async def close(self) -> None:
        """Abandon the removals and restarts that are in progress."""
        tasks = [*self._leaving, *self._restarting]
        for task in tasks:
            task.cancel()
        await task_order.join(*tasks)

    def _reconfigure(self) -> dict[str, NodeConfig]:
        """Let each machine use the current plan at its next start, as a restarted process does."""
        cluster = self._cluster
        first_nodes = nodes_of(cluster.first_plan)
        configs = {
            each.name: replace(
                each,
                joins_later=each.has_kubelet,
                first_nodes=first_nodes,
                fault_store=self._site.faults,
            )
            for each in node_configs(cluster.plan, cluster.credentials)
        }
        for node in cluster.nodes:
            node.config = configs[node.name]
        return configs

    def _start(self, name: str) -> None:
        node = NodeHost(self._site, self._reconfigure()[name])
        self._cluster.nodes = [*self._cluster.nodes, node]
        self._cluster.components[name] = node
        node.start()
        self._site.on_change()

    async def _until_started(self, name: str) -> None:
        while (node := self._cluster.components.get(name)) and not node.is_leaving:
            check_started([node])
            if node.is_ready or self._cluster.failed.hinders(()):
                return
            await asyncio.sleep(POLL_S)
        raise PodwireError(f"{name} was removed before it was ready")

    async def _stop(self, name: str) -> None:
        failed, node = self._cluster.failed, self._cluster.components[name]
        node.is_leaving = True
        if name in failed.active and failed.active[name].kind == SLOW:
            failed.forget(name)
        self._site.on_change()
        if name in failed.active:
            await node.terminate(grace_s=0)
        else:
            await give_back(self._cluster.plan.socket(name), self._site.control)
            await node.terminate(STOP_GRACE_S)
            await asyncio.sleep(EXIT_S)

    def _outdate(self) -> None:
        self._reconfigure()

    async def _restart(self, name: str) -> None:
        while host := next((each for each in self._cluster.nodes if each.name == name), None):
            is_outdated = host.node.config.pod_network.name != host.config.pod_network.name
            if not (is_outdated and host.host.is_up):
                return
            if self._is_held(host):
                await asyncio.sleep(HANG_POLL_S)
                continue
            await host.kill()
            if not self._is_held(host):
                host.start()
                self._site.on_change()

    def _is_held(self, host: NodeHost) -> bool:
        """Return whether a machine must not restart now, because of a fault or its removal."""
        return host.is_leaving or self._cluster.failed.is_stopped(host.name)

    def _drop(self, name: str) -> None:
        cluster = self._cluster
        self._site.remove(next(node for node in cluster.nodes if node.name == name))
        cluster.nodes = [node for node in cluster.nodes if node.name != name]
        del cluster.components[name]
        self._reconfigure()
        cluster.failed.forget(name)
