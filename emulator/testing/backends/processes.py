"""The machines of a real cluster: processes, reached by their control sockets."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.ending import begin_to_stop, stop
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.client.status import fetch_status
from podwire.emulator.cluster.client.tracing import trace
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.cluster.state.stored import holds_user_data
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.answers import status_error
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.aio.remote_network import RemoteNetwork
from podwire.emulator.testing.backends.leftovers import remove_leftovers
from podwire.emulator.testing.backends.machines import Machines
from podwire.emulator.testing.backends.process import (
    begin_podwire,
    complete,
    complete_later,
    run_podwire,
    run_podwire_now,
)
from podwire.emulator.testing.capturing import capture
from podwire.emulator.testing.commands import run_in_pod, run_on_node

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.cluster.client.tracing import Traced
    from podwire.emulator.cluster.faults.injector import Injector
    from podwire.emulator.testing.backends.warm import Running
    from podwire.emulator.testing.observed import CapturedPacket, Completed

WITH_PARENT: Final = "--with-parent"
# How long a supervisor may take to end before it is looked what is wrong.
ENDING_S: Final = 5.0


def _clean_up(directory: ClusterDirectory) -> None:
    """Remove what a cluster left that did not end by itself."""
    directory.remove_leftovers()
    directory.remove_kept_logs()


class Processes(Machines):
    """The processes of ``podwire up``."""

    def __init__(self, name: str, options: Sequence[str]) -> None:
        """``options`` are those of ``podwire up``."""
        self._name = name
        self._options = ("--name", name, "--detach", "--fresh", "--only-new", *options)
        # True from a successful ``up`` to the end: the cluster of that name is this one.
        self._is_started = False
        self._status: dict[str, Any] = {}
        self._starting: Running | None = None
        # The supervisor, if it ends with this process at the latest.
        self._supervisor: Running | None = None

    async def start(self) -> None:
        """See ``Machines``."""
        await asyncio.to_thread(remove_leftovers)
        if (starting := begin_podwire("up", *self._options, WITH_PARENT)) is not None:
            self._status = json.loads(await complete_later(starting))
            self._supervisor, self._is_started = starting, True
            return
        await run_podwire("up", *self._options, WITH_PARENT)
        self._is_started = True
        try:
            self._status = await fetch_status(self._name)
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        """See ``Machines``."""
        await asyncio.to_thread(self.stop_now)

    def begin(self) -> bool:
        """Begin a start that ``start_now`` completes; False if only that can do it."""
        self._starting = begin_podwire("up", *self._options, WITH_PARENT)
        return self._starting is not None

    def start_now(self, *, outlive: bool) -> None:
        """Start them from code that is not asynchronous; ``outlive``: this process."""
        starting, self._starting = self._starting, None
        words = ("up", *self._options, *(() if outlive else (WITH_PARENT,)))
        if starting is None:
            remove_leftovers()
            starting = begin_podwire(*words)
        if starting is not None:
            self._status = json.loads(complete(starting))
            self._is_started = True
            if outlive:
                starting.leave()
            else:
                self._supervisor = starting
            return
        run_podwire_now(*words)
        self._is_started = True
        try:
            self._status = asyncio.run(fetch_status(self._name))
        except BaseException:
            self.stop_now()
            raise

    def give_up(self) -> None:
        """Take back what ``begin`` has begun, also if it is up already."""
        starting, self._starting = self._starting, None
        if starting is not None:
            starting.terminate()
            if not starting.wait().exit_code:
                self._supervisor, self._is_started = starting, True
        self.stop_now()

    def begin_to_stop(self) -> None:
        """Tell them to end; ``stop_now`` returns when they have."""
        if self._supervisor is not None:
            self._supervisor.terminate()
        elif not self._is_foreign():
            asyncio.run(begin_to_stop(ClusterDirectory(self._name)))

    def stop_now(self) -> None:
        """End them from code that is not asynchronous."""
        if self._is_foreign():
            return
        self._status, self._is_started = {}, False
        directory = ClusterDirectory(self._name)
        supervisor, self._supervisor = self._supervisor, None
        if supervisor is not None:
            supervisor.terminate()
        if supervisor is None or not supervisor.has_ended(ENDING_S):
            asyncio.run(stop(directory))
        _clean_up(directory)

    def _is_foreign(self) -> bool:
        """True if the name belongs to a user's cluster, which this object has not started."""
        return not self._is_started and holds_user_data(ClusterDirectory(self._name).path)

    def _known(self) -> dict[str, Any]:
        if not self._status:
            raise UsageError("the cluster is not running: use 'async with Cluster(…) as cluster'")
        return self._status

    @property
    def nodes(self) -> tuple[str, ...]:
        """See ``Machines``."""
        return tuple(node["name"] for node in self._known()["nodes"])

    @property
    def kubeconfig(self) -> Path:
        """See ``Machines``."""
        return Path(self._known()["kubeconfig"])

    def client(self) -> RestClient:
        """See ``Machines``."""
        return RestClient(KubeConfig.from_file(self.kubeconfig), user_agent="podwire-test")

    def _control(self, node: str) -> str:
        """The control socket of a node, which Kubernetes may call by another name."""
        for each in self._known()["nodes"]:
            if node in (each["name"], each.get("node_name")):
                return str(each["control"])
        raise PodwireError(f"unknown node {node!r} (available: {', '.join(self.nodes)})")

    def network(self, api: RestClient, namespace: str, pod: str) -> RemoteNetwork:
        """See ``Machines``."""

        async def find() -> str:
            found = await api.get(PODS, namespace, pod)
            return self._control(found["spec"].get("nodeName") or "")

        return RemoteNetwork(find, f"{namespace}/{pod}")

    def host_network(self) -> RemoteNetwork:
        """See ``Machines``."""

        async def find() -> str:
            return self._control(self.nodes[0])

        return RemoteNetwork(find, "")

    async def until_applied(self, version: int, service_version: int) -> None:
        """See ``Machines``."""

        async def wait(control: str) -> None:
            async with NodeClient(control) as node:
                await node.until_applied(version, service_version)

        await asyncio.gather(*(wait(node["control"]) for node in self._known()["nodes"]))

    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str) -> Completed:
        """See ``Machines``."""
        return await run_on_node(NodeClient(self._control(node)), argv, stdin=stdin)

    async def run_in_pod(
        self,
        api: RestClient,
        namespace: str,
        pod: str,
        argv: Sequence[str],
        container: str,
        stdin: str,
    ) -> Completed:
        """See ``Machines``."""
        return await run_in_pod(api, namespace, pod, argv, container=container, stdin=stdin)

    async def logs(
        self, api: RestClient, namespace: str, pod: str, container: str, previous: bool
    ) -> str:
        """See ``Machines``."""
        query = {"container": container, "previous": "true" if previous else ""}
        params = {name: value for name, value in query.items() if value}
        answer = await api.raw("GET", PODS.path(namespace, pod, "log"), params=params)
        if answer.status >= 400:
            raise status_error(answer.status, answer.body, answer.headers)
        return answer.body.decode(errors="replace")

    @contextlib.asynccontextmanager
    async def capture(
        self, api: RestClient, namespace: str, where: str, interface: str
    ) -> AsyncGenerator[list[CapturedPacket]]:
        """See ``Machines``."""
        addresses = {node["name"]: str(node["ip"]) for node in self._known()["nodes"]}
        node, address = where, addresses.get(where, "")
        if not address:
            pod = await api.get(PODS, namespace, where)
            node, address = pod["spec"].get("nodeName") or "", pod["status"]["podIP"]
        async with (
            NodeClient(self._control(node)) as control,
            capture(control, address, interface) as packets,
        ):
            yield packets

    async def trace(
        self, api: RestClient, namespace: str, source: str, target: str, udp: bool
    ) -> Traced:
        """See ``Machines``."""
        status = await fetch_status(self._name)
        return await trace(status, source, target, namespace=namespace, udp=udp)

    async def injector(self, api: RestClient) -> Injector:
        """See ``Machines``."""
        return injector_of(await fetch_status(self._name))
