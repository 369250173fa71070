"""Brings up the control plane around a starting kube-apiserver.

Each step waits only for what it needs:

    step                                     waits for
    imports, the pod network's etcd keys     nothing
    definitions, permissions                 the API server's caches
    endpoints, aggregated APIs,              the API server's readiness
      the controllers' accounts
    default classes                          that, and the definitions
    definitions of aggregated groups         their APIServices
    the other programs, add-ons, nodes       all objects above, except accounts, classes
                                               and rejected roles

The controller manager cannot start sooner: its garbage collector and its quota controller would
discover later kinds only after 30 seconds.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
from typing import TYPE_CHECKING

from podwire.agents.apiserver.journal.core.actors import CONTROL_PLANE_AGENT
from podwire.agents.apiserver.upstream.egress import EgressProxy
from podwire.agents.apiserver.upstream.extensions.core.webhooks import Warned
from podwire.agents.apiserver.upstream.extensions.daemon import Extensions
from podwire.agents.apiserver.upstream.token_webhook import run_token_webhook
from podwire.agents.apiserver.upstream.watched_objects import WatchedObjects
from podwire.agents.controllers import run_controllers, table
from podwire.agents.controllers.notemulated import scope
from podwire.agents.pod_network import ControlPlane
from podwire.cluster.components.control_plane_process import (
    controlplane_config,
    kubeconfig,
)
from podwire.cluster.components.controlplane import (
    Readiness,
    controllers_config,
    run_network,
    with_etcd_access,
)
from podwire.cluster.components.system_pods import install
from podwire.cluster.components.upstream import bootstrap
from podwire.cluster.components.upstream.accounts import create_controller_accounts
from podwire.cluster.components.upstream.files import egress_sockets
from podwire.cluster.components.upstream.restoration import keep_add_on_kinds
from podwire.cluster.state.credentials import CONTROLLERS, Credentials
from podwire.cluster.supervisor.zygote import ACCEPTS_NODES
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import NODES
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.cluster.components.controlplane import ControlPlaneConfig
    from podwire.cluster.components.upstream.files import Listeners
    from podwire.cluster.components.upstream.launcher import Launcher
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.core.access import EtcdAccess


def configure(
    plan: ClusterPlan, credentials: Credentials, etcd_access: EtcdAccess
) -> ControlPlaneConfig:
    """Return the configuration of what runs beside the real programs."""
    config = with_etcd_access(controlplane_config(plan, credentials), etcd_access)
    assert config.admin is not None
    # Like other add-ons that manage CRDs and roles, Podwire's controllers are administrators.
    return dataclasses.replace(
        config, controllers=config.admin, controller_names=table.ADD_ON_CONTROLLERS
    )


async def run(
    plan: ClusterPlan,
    config: ControlPlaneConfig,
    listeners: Listeners,
    launcher: Launcher,
    on_step: Callable[[str], None],
    env: RoleEnv,
) -> None:
    """Run until cancelled; ``on_step`` gets each completed step of the start."""
    async with (
        RestClient(config.controllers, user_agent=CONTROL_PLANE_AGENT) as client,
        asyncio.TaskGroup() as group,
    ):
        await _Start(plan, config, launcher, env, client, group, on_step=on_step).run(listeners)


class _Start:
    """The steps of the start; whatever they start runs in ``group``."""

    def __init__(
        self,
        plan: ClusterPlan,
        config: ControlPlaneConfig,
        launcher: Launcher,
        env: RoleEnv,
        client: RestClient,
        group: asyncio.TaskGroup,
        *,
        on_step: Callable[[str], None],
    ) -> None:
        self._plan = plan
        self._config = config
        self._launcher = launcher
        self._env = env
        self._client = client
        self._group = group
        self._on_step = on_step

        api = config.apiserver
        self._plane = ControlPlane(
            env, config.controllers, api.etcd_endpoints, api.etcd_access, asyncio.Event()
        )
        self._readiness = Readiness(
            {"accounts", "classes", "controllers", *config.network.controllers},
            self._report_ready,
            env,
        )
        self._routed_objects = WatchedObjects(client, env.log)

    async def run(self, listeners: Listeners) -> None:
        extensions = self._start_servers(listeners)
        network = run_network(
            self._config, self._plane, self._readiness.env_of, self._complete_kinds
        )
        self._group.create_task(network, name="controlplane.network")
        for name in self._config.controller_names:
            await asyncio.sleep(0)  # the servers run between the imports
            table.load(name)

        await self._write_first_objects(extensions)
        nodes = (await self._client.list(NODES)).items if self._config.node_ranges else []
        await self._launcher.start_controller_manager(nodes)
        await self._launcher.start_scheduler()
        self._on_step(ACCEPTS_NODES)
        self._start_add_ons()
        await bootstrap.until_pods_are_accepted(self._client)
        self._on_step("the default service account exists")
        self._readiness.report("accounts")

    def _report_ready(self) -> None:
        self._launcher.has_started.set()
        self._env.ready(self._plan.server)

    def _start_servers(self, listeners: Listeners) -> Extensions:
        """Start the servers that the API server calls."""
        api, env, group = self._config.apiserver, self._env, self._group
        group.create_task(run_token_webhook(api, listeners.tokens), name="upstream.tokens")
        warned = Warned(scope.RESOURCES, scope.CONDITION)
        extensions = Extensions(
            api, env.child("extensions"), self._client, listeners.extensions, warned
        )
        group.create_task(extensions.run(), name="upstream.extensions")
        proxy = EgressProxy(
            self._routed_objects, api.kubelet_token, api.kubelet_ca, env.log, extensions.routes
        )
        group.create_task(proxy.run(egress_sockets(self._plan)), name="upstream.egress")
        return extensions

    async def _write_first_objects(self, extensions: Extensions) -> None:
        client, group = self._client, self._group
        await bootstrap.until_serving(client, self._on_step, bootstrap.CHECKS_FOR_DEFINITIONS)
        async with asyncio.TaskGroup() as steps:
            definitions = steps.create_task(self._write_definitions(aggregated=False))
            steps.create_task(self._write_permissions())
            await bootstrap.until_serving(client, self._on_step)

            group.create_task(self._routed_objects.run(), name="upstream.routes")
            group.create_task(self._create_accounts(), name="upstream.accounts")
            group.create_task(self._write_classes(definitions), name="upstream.classes")
            endpoints = "the endpoints of the kubernetes Service"
            steps.create_task(self._write(endpoints, bootstrap.write_endpoints))
            await extensions.register()
            self._on_step("the aggregated APIs are registered")
            # For an earlier definition, the API server would register the group as its own.
            await self._write_definitions(aggregated=True)

    async def _write_permissions(self) -> None:
        await self._write("the permissions", bootstrap.write_permissive_binding)
        roles = functools.partial(bootstrap.write_roles, self._client, self._config.apiserver)
        try:
            await roles()
        except ApiError, ApiUnreachableError:
            # An upgrade changes the roles, and a user's webhook for them needs running nodes.
            retries = bootstrap.until_done(roles, "the roles", self._env.log)
            self._group.create_task(retries, name="upstream.roles")

    async def _write_definitions(self, *, aggregated: bool) -> None:
        api = self._config.apiserver
        wanted = [
            each
            for each in bootstrap.definitions_of(api)
            if (each["spec"]["group"] in api.storage_roots) == aggregated
        ]
        await bootstrap.until_defined(self._client, wanted, self._on_step, self._env.log)

    async def _complete_kinds(self) -> None:
        """Define the kinds that the network's controllers watch, unless the user's manifest has."""
        network = self._config.network
        wanted = [
            each
            for each in network.default_definitions
            if each["spec"]["group"] not in network.storage_roots
        ]
        await bootstrap.until_defined(self._client, wanted, lambda step: None, self._env.log)

    async def _write(
        self, what: str, write: Callable[[RestClient, ApiServerConfig], Awaitable[None]]
    ) -> None:
        step = functools.partial(write, self._client, self._config.apiserver)
        await bootstrap.until_done(step, what, self._env.log)
        self._on_step(f"{what} exist")

    async def _write_classes(self, definitions: Awaitable[None]) -> None:
        await definitions
        await bootstrap.write_classes(self._client, self._config.apiserver, self._env.log)
        self._readiness.report("classes")

    async def _create_accounts(self) -> None:
        """Act as the controller manager, whose writes do not wait for the audit webhook."""
        access = kubeconfig(self._plan, Credentials.read(self._plan.pki), CONTROLLERS)
        async with RestClient(access, user_agent=CONTROL_PLANE_AGENT) as client:
            await create_controller_accounts(client, self._env.log)

    def _start_add_ons(self) -> None:
        config, env, group, client = self._config, self._env, self._group, self._client
        api = config.apiserver
        self._plane.serving.set()
        # The start does not wait for this: a user's webhook for namespaces needs running nodes.
        group.create_task(keep_add_on_kinds(client, api, env.log), name="upstream.kinds")
        group.create_task(bootstrap.keep_endpoints(client, api, env.log), name="upstream.endpoints")
        if config.system_pods:
            installer = RestClient(config.controllers, user_agent=CONTROL_PLANE_AGENT)
            group.create_task(install(config.system_pods, installer, env), name="system-pods")
        controllers = controllers_config(config, self._plane, RestClient)
        controllers = dataclasses.replace(controllers, upstream=True)
        group.create_task(
            run_controllers(controllers, self._readiness.env_of("controllers")), name="controllers"
        )
