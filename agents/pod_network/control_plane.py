"""The base class of a pod network's part of the control plane."""

from __future__ import annotations

from dataclasses import dataclass
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Mapping, Sequence

    from podwire.agents.apiserver.config import Admission, StorageRoot
    from podwire.agents.pod_network.node import DaemonEnv
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.announcements import NetworkRoutes
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.etcd.core.access import EtcdAccess


@dataclass(frozen=True, slots=True)
class ControlPlane:
    """The control plane, as a ``ControlPlaneNetwork`` sees it.

    ``serving`` is set when the API server is ready; ``kubeconfig`` has a controller's permissions.
    """

    env: RoleEnv
    kubeconfig: KubeConfig
    etcd_endpoints: tuple[str, ...]
    etcd_access: EtcdAccess
    serving: asyncio.Event


class ControlPlaneNetwork:
    """The custom resources and controllers of a pod network.

    ``definitions`` are its CustomResourceDefinitions; for ``storage_roots`` and ``admissions`` of
    their API groups see ``ApiServerConfig``.
    """

    definitions: tuple[Mapping[str, Any], ...] = ()
    # Served without being stored, until a user installs a definition of the same name.
    default_definitions: tuple[Mapping[str, Any], ...] = ()
    storage_roots: Mapping[str, StorageRoot] = MappingProxyType({})
    admissions: Mapping[str, Admission] = MappingProxyType({})
    # The permissions of ``Network.account``, as in a ClusterRole's ``rules``.
    rules: Sequence[Mapping[str, Any]] = ()
    # The control plane is ready when each of these has called ``daemon_env(name).ready()``.
    controllers: Sequence[str] = ()
    # If False, each NetworkPolicy causes a warning that it has no effect.
    enforces_policies: bool = False
    # For a network with ``NodeNetwork.peers_with_routers``: which addresses it announces.
    service_routes: NetworkRoutes | None = None

    def annotation_problem(self, kind: str, key: str, value: str) -> str:
        """Return why an annotation has no effect, for a warning; "" if the network implements it.

        Only the annotations of well-known network plugins are passed, such as those for bandwidth.
        """
        return "it is not emulated on this pod network"

    def operator_warnings(self, obj: dict[str, Any]) -> tuple[str, ...]:
        """Return the parts without effect of an object that configures the network's operator."""
        return ()

    async def run(self, plane: ControlPlane, daemon_env: DaemonEnv) -> None:
        """Run until cancelled, or until there is nothing more to do."""

    async def node_silent(self, plane: ControlPlane, name: str, ip: str) -> None:
        """Log the timers that only the control plane sees of a node that misses its heartbeats."""
