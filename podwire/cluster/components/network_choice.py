"""Runs the pod network whose manifest the user has installed, in a cluster that names none.

The control plane never restarts for that, because the user's ``kubectl`` is still applying the
manifest or already waits for it.  Its API server therefore knows the kinds of all networks from the
start, and only the network's controllers are replaced.  The nodes restart, as they do when a
control plane starts with another network.
"""

from __future__ import annotations

import asyncio
import dataclasses
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.apiserver.journal.core.actors import CONTROL_PLANE_AGENT
from podwire.agents.pod_network import ControlPlaneNetwork
from podwire.agents.pod_network.installations import choose_network, installed_networks
from podwire.cluster.components.controlplane import run_network
from podwire.cluster.components.system_pods import RETRY_S, install
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.resource import DAEMONSETS, DEPLOYMENTS
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from podwire.agents.controllers.notemulated.core import Check
    from podwire.agents.pod_network import ControlPlane, DaemonEnv
    from podwire.cluster.components.controlplane import ControlPlaneConfig
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object

    # Stores the name of a network and has the nodes restart with it; raises PodwireError.
    SwitchNodes = Callable[[str], Awaitable[None]]


class Candidate(NamedTuple):
    """The control plane for one network, and its warnings while no network is installed."""

    config: ControlPlaneConfig
    early_warnings: Check


def with_choice(
    candidates: Mapping[str, Candidate], current: str, switch_nodes: SwitchNodes
) -> ControlPlaneConfig:
    """Return a control plane for all candidates; the first one has the remaining settings."""
    choice = NetworkChoice(candidates, current, switch_nodes)
    configs = [each.config for each in candidates.values()]
    servers = [each.apiserver for each in configs]
    definitions = {x["metadata"]["name"]: x for each in servers for x in each.default_definitions}
    apiserver = dataclasses.replace(
        servers[0],
        default_definitions=tuple(definitions.values()),
        storage_roots={group: x for each in servers for group, x in each.storage_roots.items()},
        admissions={group: x for each in servers for group, x in each.admissions.items()},
        accounts={name: x for each in servers for name, x in each.accounts.items()},
        not_emulated=choice.warnings,
    )
    return dataclasses.replace(
        configs[0], apiserver=apiserver, network=choice, system_pods=(), awaited_pod=None
    )


class NetworkChoice(ControlPlaneNetwork):
    """Runs the part of the control plane that belongs to the network ``name``, which can change."""

    def __init__(
        self, candidates: Mapping[str, Candidate], name: str, switch_nodes: SwitchNodes
    ) -> None:
        self.name = name
        self._candidates = candidates
        self._switch_nodes = switch_nodes
        # The networks whose DaemonSet or operator exists; ``name`` runs even if there is none.
        self._installed: list[str] = []

    @property
    def _config(self) -> ControlPlaneConfig:
        return self._candidates[self.name].config

    def warnings(self, kind: str, obj: Object) -> tuple[str, ...]:
        """Return an object's parts without effect; before an installation, the fewest possible."""
        if self.name in self._installed:
            return self._config.apiserver.not_emulated(kind, obj)
        return min((each.early_warnings(kind, obj) for each in self._candidates.values()), key=len)

    async def node_silent(self, plane: ControlPlane, name: str, ip: str) -> None:
        """See ``ControlPlaneNetwork``."""
        await self._config.network.node_silent(plane, name, ip)

    async def run(self, plane: ControlPlane, daemon_env: DaemonEnv) -> None:
        """Install kube-proxy, and follow the user's manifests until cancelled."""

        def without_readiness(name: str) -> RoleEnv:
            return dataclasses.replace(daemon_env(name), on_ready=lambda info: None)

        await plane.serving.wait()
        await install(self._config.system_pods, self._client(), plane.env)
        pods = {
            name: x for name, each in self._candidates.items() if (x := each.config.awaited_pod)
        }
        changed = asyncio.Event()
        async with self._client() as client, asyncio.TaskGroup() as group:
            informers = SharedInformers(client, plane.env.log)
            daemon_sets, deployments = map(informers.informer, (DAEMONSETS, DEPLOYMENTS))
            for informer in (daemon_sets, deployments):
                informer.add_handler(lambda event, old, new: changed.set())
            group.create_task(informers.run(), name="network-choice.informers")
            await informers.wait_synced()

            async def until_replaced() -> str:
                while True:
                    changed.clear()
                    self._installed = installed_networks(
                        pods, daemon_sets.lister.list(), deployments.lister.list()
                    )
                    if (chosen := choose_network(self.name, self._installed)) != self.name:
                        return chosen
                    await changed.wait()

            while True:
                running = run_network(self._config, plane, without_readiness)
                controllers = group.create_task(running, name=f"controlplane.{self.name}")
                chosen = await until_replaced()
                controllers.cancel()
                await asyncio.wait([controllers])
                await self._switch(chosen, plane.env)

    def _client(self) -> RestClient:
        config = self._config
        return RestClient(config.admin or config.controllers, user_agent=CONTROL_PLANE_AGENT)

    async def _switch(self, chosen: str, env: RoleEnv) -> None:
        """Replace the system pods, and restart the nodes with another network until that works."""
        env.log.info("%s is installed, and replaces the pod network %s", chosen, self.name)
        # kube-proxy reads the range of pods when its node restarts.
        pods = self._candidates[chosen].config.system_pods
        await install(pods, self._client(), env, former=self._config.system_pods)
        self.name = chosen
        while True:
            try:
                return await self._switch_nodes(chosen)
            except (PodwireError, OSError) as error:
                env.log.warning("cannot restart the nodes with %s yet: %s", chosen, error)
            await asyncio.sleep(RETRY_S)
