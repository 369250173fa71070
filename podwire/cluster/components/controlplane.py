"""Assembles the control plane, for a process and for virtual time alike.

The scheduler and the controllers call the API server in-process; all other clients use its port.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import socket
from dataclasses import field
from typing import TYPE_CHECKING

from podwire.agents.apiserver.daemon import run_apiserver
from podwire.agents.apiserver.inside import InsideAccess
from podwire.agents.apiserver.journal.core.actors import CONTROL_PLANE_AGENT
from podwire.agents.apiserver.storage.epoch import Epoch
from podwire.agents.controllers import ControllersConfig, NodeTimings, run_controllers
from podwire.agents.controllers.table import CONTROLLERS
from podwire.agents.pod_network import ControlPlane
from podwire.agents.scheduler.daemon import SchedulerConfig, run_scheduler
from podwire.cluster.components.fenced_access import fenced_access
from podwire.cluster.spec.addons import DEFAULT_ADDONS, Addons
from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.values import value_class
from podwire.etcd.client import HistoryReplacedError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from contextlib import AbstractContextManager

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import ControlPlaneNetwork, DaemonEnv
    from podwire.cluster.components.cluster_record import RecordKeeper
    from podwire.cluster.components.control_plane_lock import Holder
    from podwire.emulator.base.eras import ControllerBehavior
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.topology import Topology
    from podwire.emulator.spec.node_ranges import NodeRange
    from podwire.etcd.core.access import EtcdAccess


@value_class
class ControlPlaneConfig:
    """Configuration of the API server, the other components' API access, and the pod network.

    ``ControllersConfig`` explains the fields that ``controllers_config`` passes on.
    """

    apiserver: ApiServerConfig
    controllers: KubeConfig
    scheduler: KubeConfig
    network: ControlPlaneNetwork
    cluster_dns: str = ""
    controller_behavior: ControllerBehavior = MODERN.controllers
    # --node-monitor-grace-period.
    not_ready_after_s: float = NodeTimings().monitor_grace_s
    balancer_pool: str = ""
    # The files of the CA that signs certificates for users.
    signing_cert: str = ""
    signing_key: str = ""
    addons: Addons = DEFAULT_ADDONS
    # The DaemonSets to install, and the administrator's access for that.
    system_pods: tuple[SystemPod, ...] = ()
    admin: KubeConfig | None = None
    # This control plane's identity in the lock in etcd.
    holder: Holder = field(kw_only=True)
    # None in virtual time, where a cluster never starts with other settings.
    record: RecordKeeper | None = field(default=None, kw_only=True)
    balancer_mode: str = "l2"
    topology: Callable[[], Topology | None] = lambda: None
    controller_names: tuple[str, ...] = CONTROLLERS
    # With ``installNetwork: false``, the DaemonSet that the user creates.
    awaited_pod: SystemPod | None = None
    installs_network: bool = True
    node_ranges: tuple[NodeRange, ...] = ()
    epoch: Epoch = field(default_factory=Epoch)


async def run_controlplane(
    config: ControlPlaneConfig,
    env: RoleEnv,
    listener: socket.socket | None = None,
    local: socket.socket | None = None,
    inside: InsideAccess | None = None,
) -> None:
    """Run until cancelled; ready when API server, scheduler and all controllers are ready.

    ``listener`` is a listening socket for the API server; it opens its own without one.  At
    ``local`` it serves without TLS, and through ``inside`` to the caller's process.  It first waits
    for the lock in etcd, and raises a group with LockLostError if another control plane takes over.

    When etcd's data is replaced, all parts start again, because caches, allocators, controllers and
    the first objects depend on that data.
    """
    while True:
        # The API server closes its sockets; connections wait at the originals meanwhile.
        with _duplicate(listener) as port, _duplicate(local) as path:
            try:
                await _run_with_lock(config, env, port, path, inside)
            except* HistoryReplacedError:
                env.log.info("restarting the API server, the scheduler and the controllers")
            else:
                return


def _duplicate(sock: socket.socket | None) -> AbstractContextManager[socket.socket | None]:
    """Duplicate a real socket; a simulated etcd's data is never replaced."""
    return sock.dup() if isinstance(sock, socket.socket) else contextlib.nullcontext(sock)


async def _run_with_lock(
    config: ControlPlaneConfig,
    env: RoleEnv,
    listener: socket.socket | None,
    local: socket.socket | None,
    inside: InsideAccess | None,
) -> None:
    api = config.apiserver
    async with fenced_access(
        api.etcd_endpoints,
        api.etcd_access,
        config.holder,
        config.record,
        env,
        is_embedded=api.etcd_is_ours,
    ) as access:
        await _run(with_etcd_access(config, access), env, listener, local, inside or InsideAccess())


def with_etcd_access(config: ControlPlaneConfig, access: EtcdAccess) -> ControlPlaneConfig:
    """Return the configuration with another access to etcd."""
    api = dataclasses.replace(config.apiserver, etcd_access=access)
    return dataclasses.replace(config, apiserver=api)


class Readiness:
    """Calls ``on_ready`` when each of the named daemons has reported that it is ready."""

    def __init__(self, daemons: set[str], on_ready: Callable[[], None], env: RoleEnv) -> None:
        self._pending = daemons
        self._on_ready = on_ready
        self._env = env

    def env_of(self, name: str) -> RoleEnv:
        """Return the environment of a daemon."""
        return dataclasses.replace(self._env.child(name), on_ready=lambda _: self.report(name))

    def report(self, name: str) -> None:
        """Note that a daemon is ready."""
        self._pending.discard(name)
        if not self._pending:
            self._on_ready()


def controllers_config(
    config: ControlPlaneConfig, plane: ControlPlane, connect: Callable[..., RestClient]
) -> ControllersConfig:
    """Return the settings of the controllers, which make their client with ``connect``."""
    return ControllersConfig(
        config.controllers,
        cluster_dns=config.cluster_dns,
        expects_network=config.installs_network,
        node_ranges=config.node_ranges,
        behavior=config.controller_behavior,
        balancer_pool=config.balancer_pool,
        balancer_mode=config.balancer_mode,
        topology=config.topology,
        network_routes=config.network.service_routes,
        installs_ingress=config.addons.ingress,
        storage_class=config.addons.storage_class,
        signing_cert=config.signing_cert,
        signing_key=config.signing_key,
        nodes=NodeTimings(monitor_grace_s=config.not_ready_after_s),
        # Kubelets measure with each heartbeat, so more often where these are.
        autoscale_period_s=min(15.0, 0.3 * config.not_ready_after_s),
        on_node_silent=functools.partial(config.network.node_silent, plane),
        connect=connect,
        controllers=config.controller_names,
        not_emulated=config.apiserver.not_emulated,
    )


async def run_network(
    config: ControlPlaneConfig,
    plane: ControlPlane,
    daemon_env: DaemonEnv,
    after_installation: Callable[[], Awaitable[None]] | None = None,
) -> None:
    """Run the pod network's part of the control plane, once the network is installed."""
    if config.awaited_pod is None:
        await config.network.run(plane, daemon_env)
        return
    from podwire.cluster.components.system_pods import until_created

    for name in config.network.controllers:
        daemon_env(name).ready(f"{name} is waiting for the installation of the network")
    await until_created(config.awaited_pod, plane)
    if after_installation is not None:
        await after_installation()
    await config.network.run(
        plane, lambda name: dataclasses.replace(daemon_env(name), on_ready=lambda info: None)
    )


async def _run(
    config: ControlPlaneConfig,
    env: RoleEnv,
    listener: socket.socket | None,
    local: socket.socket | None,
    inside: InsideAccess,
) -> None:
    api, serving = config.apiserver, asyncio.Event()
    readiness = Readiness(
        {"controllers", "scheduler", *config.network.controllers},
        lambda: env.ready(f"https://{api.listen_host}:{api.listen_port}"),
        env,
    )
    daemon_env = readiness.env_of
    api_env = dataclasses.replace(env.child("apiserver"), on_ready=lambda _: serving.set())
    plane = ControlPlane(
        env, config.controllers, api.etcd_endpoints, api.etcd_access, serving=serving
    )
    async with asyncio.TaskGroup() as group:
        group.create_task(run_network(config, plane, daemon_env), name="controlplane.network")
        group.create_task(
            run_apiserver(api, api_env, config.epoch, listener, inside, local), name="apiserver"
        )
        await serving.wait()
        if config.system_pods:
            from podwire.cluster.components.system_pods import install

            access = config.admin or config.controllers
            client = inside.client(access, user_agent=CONTROL_PLANE_AGENT)
            group.create_task(install(config.system_pods, client, env), name="system-pods")
        controllers = controllers_config(config, plane, inside.client)
        group.create_task(
            run_controllers(controllers, daemon_env("controllers")), name="controllers"
        )
        group.create_task(
            run_scheduler(
                SchedulerConfig(config.scheduler, connect=inside.client), daemon_env("scheduler")
            ),
            name="scheduler",
        )
