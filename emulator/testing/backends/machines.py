"""What ``Cluster`` needs of the machines it runs on: processes, or simulated ones."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence
    from contextlib import AbstractAsyncContextManager
    from pathlib import Path

    from podwire.emulator.cluster.client.tracing import Traced
    from podwire.emulator.cluster.faults.injector import Injector
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.testing.observed import CapturedPacket, Completed


class Machines(ABC):
    """The machines of one cluster."""

    @abstractmethod
    async def start(self) -> None:
        """Start them; PodwireError says why the cluster does not come up."""

    @abstractmethod
    async def stop(self) -> None:
        """End all of them."""

    @property
    @abstractmethod
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes; UsageError before the start."""

    @property
    @abstractmethod
    def kubeconfig(self) -> Path:
        """The file for real clients."""

    @abstractmethod
    def client(self) -> RestClient:
        """A new client of the API server, for the loop that runs."""

    @abstractmethod
    def network(self, api: RestClient, namespace: str, pod: str) -> AsyncioNetwork:
        """The network as the programs of a pod see it."""

    @abstractmethod
    def host_network(self) -> AsyncioNetwork:
        """The network of the first node itself, for programs of this machine."""

    @abstractmethod
    async def until_applied(self, version: int, service_version: int) -> None:
        """Return when all nodes have the rules of EndpointSlices and Services of these versions."""

    @abstractmethod
    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str) -> Completed:
        """Run a command on a node."""

    @abstractmethod
    async def run_in_pod(
        self,
        api: RestClient,
        namespace: str,
        pod: str,
        argv: Sequence[str],
        container: str,
        stdin: str,
    ) -> Completed:
        """Run a command in a container, the first by default."""

    @abstractmethod
    async def logs(
        self, api: RestClient, namespace: str, pod: str, container: str, previous: bool
    ) -> str:
        """What a container has written."""

    @abstractmethod
    def capture(
        self, api: RestClient, namespace: str, where: str, interface: str
    ) -> AbstractAsyncContextManager[list[CapturedPacket]]:
        """Collect packets of a node or pod."""

    @abstractmethod
    async def trace(
        self, api: RestClient, namespace: str, source: str, target: str, udp: bool
    ) -> Traced:
        """Follow a probe."""

    @abstractmethod
    async def injector(self, api: RestClient) -> Injector:
        """Return the fault injector, for the cluster as it is now."""
