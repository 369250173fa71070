"""The components that the zygote forks, and the imports that precede each.

Imports dominate startup.  Only code shared by the control plane and the nodes is imported before
both; one CPU then runs the control plane while another imports the nodes' code.

A process that starts many clusters imports everything once and calls ``have_ready``.  Only the
work that depends on addresses and credentials remains for each cluster.
"""

from __future__ import annotations

import functools
import importlib
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.names import SPANNING_ROLES
from podwire.cluster.supervisor.process import run_component
from podwire.cluster.supervisor.zygote import NODES
from podwire.emulator.base.cpython.code_layout import FEW_NODES, intern_strings
from podwire.emulator.base.cpython.profile_file import ProfileFile
from podwire.emulator.base.imports import import_aiohttp

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Coroutine
    from typing import Any

    from podwire.cluster.components.control_plane_process import Dashboard
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.zygote import Child, Preparations
    from podwire.emulator.host.role import RoleEnv

    Component = Callable[[RoleEnv], Coroutine[Any, Any, None]]


# Each has ``async def run(plan, env)``.
_SPANNING_MODULES: Final = {
    "gateway": "podwire.cluster.multihost.interconnect.component",
    "hub": "podwire.cluster.multihost.hub.component",
}

# The pod networks whose code is loaded, by this process or by the one that it was forked from.
_ready: Final[set[str]] = set()


def have_ready(network: str) -> None:
    """Record that this process has done all that clusters with a pod network have in common."""
    _ready.add(network)


class ComponentTable:
    """What each component of a plan runs."""

    def __init__(
        self, plan: ClusterPlan, listener: socket.socket | None, dashboard: Dashboard | None
    ) -> None:
        """``listener`` is the API server's, if it listens already."""
        self._plan = plan
        self._listener = listener
        self._dashboard = dashboard
        self._profile_file: ProfileFile | None = None
        self._nodes: dict[str, Component] = {}

    def preparations(self) -> Preparations:
        """See ``start_zygote``.

        The cluster's credentials must be there before the control plane is forked.
        """
        if self._plan.member is not None:
            roles = dict.fromkeys(self._plan.roles)
            first = {self._plan.roles[0]: self._prepare_machine}
            return {**roles, **first, NODES: self._prepare_nodes}
        if self._plan.is_disposable and self._plan.spec.network.name in _ready:
            return {"etcd": None, "controlplane": None, NODES: self._configure_nodes}
        steps = {"controlplane": self._prepare_control_plane, NODES: self._prepare_nodes}
        return {"etcd": self._prepare_etcd, **steps} if self._plan.embedded_etcd else steps

    def _begin(self) -> None:
        """Read the code layout profile of earlier clusters, before the imports that use it."""
        if not self._plan.is_disposable:
            self._profile_file = ProfileFile(self._plan.spec.network.name)
            if len(self._plan.nodes) > FEW_NODES:
                intern_strings(self._profile_file.profile)

    def _prepare_etcd(self) -> None:
        self._begin()
        import podwire.etcd.client  # noqa: F401  # most of it is the server's, too
        from podwire.etcd.core.http2 import huffman

        huffman.build_tables()  # etcd and all of its clients need them

    def _prepare_control_plane(self) -> None:
        """Import what both the control plane and nodes need."""
        if not self._plan.embedded_etcd:
            self._begin()
        self._import_shared()

    def _prepare_machine(self) -> None:
        """Prepare for all components of a machine in a cluster with ``--listen``."""
        self._begin()
        self._import_shared()

    def _import_shared(self) -> None:
        import_aiohttp()
        import podwire.agents.pod_network
        import podwire.cluster.components.control_plane_process
        import podwire.emulator.kube.apimachinery.quantity
        import podwire.emulator.kube.client.events
        import podwire.emulator.kube.client.heartbeats
        import podwire.emulator.kube.client.informer
        import podwire.emulator.net.aio.stack_http
        import podwire.etcd.client  # noqa: F401

    def _prepare_nodes(self) -> None:
        from podwire.cluster.components.preload import warm_up

        self._nodes = warm_up(self._plan, self._profile_file)

    def _configure_nodes(self) -> None:
        from podwire.cluster.components.preload import configure

        self._nodes = configure(self._plan)

    def run_child(self, child: Child) -> int:
        """Run the component of a forked child process; returns its exit code."""
        if self._listener is not None and child.component != "controlplane":
            self._listener.close()
        component = self._component(child)
        is_open = self._plan.spec.is_open

        async def run_guarded(env: RoleEnv) -> None:
            env = replace(env, gathers=child.gathers)
            await component(env.guarded_as(is_open=is_open, option="podwire up --open"))

        return run_component(
            run_guarded,
            name=child.component,
            on_ready=child.ready,
            on_failed=child.failed,
            lifeline=child.lifeline,
            log_file=Path(child.log),
        )

    def _component(self, child: Child) -> Component:
        plan = self._plan.with_network(child.network) if child.network else self._plan
        if child.node is not None:
            from podwire.cluster.components.nodes import added_machine

            return added_machine(plan, child.node)
        is_planned_node = child.component in self._nodes
        if child.changes is not None or (is_planned_node and plan is not self._plan):
            from podwire.cluster.components.nodes import node_after_changes

            changes = child.changes or {"left": (), "joined": ()}
            return node_after_changes(plan, changes, child.component)
        if is_planned_node:
            return self._nodes[child.component]
        if child.component in SPANNING_ROLES:
            module = importlib.import_module(_SPANNING_MODULES[child.component])
            return functools.partial(module.run, self._plan)
        if child.component == "etcd":
            from podwire.cluster.components import etcd

            return functools.partial(etcd.run, self._plan)
        if self._plan.spec.kubernetes:
            from podwire.cluster.components.upstream import process

            return functools.partial(process.run, self._plan, child)
        from podwire.cluster.components import control_plane_process

        return functools.partial(control_plane_process.run, plan, self._listener, self._dashboard)
