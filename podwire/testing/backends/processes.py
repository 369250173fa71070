"""The backend for real time: the processes of ``podwire up``."""

from __future__ import annotations

import asyncio
import contextlib
import json
import tempfile
from abc import abstractmethod
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire import features
from podwire.cluster.client.faults import injector_parts
from podwire.cluster.client.shutdown import begin_to_stop, stop
from podwire.cluster.client.status import fetch_status
from podwire.cluster.faults.injector import Injector
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.stored import holds_user_data
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.private_loop import run_on_private_loop
from podwire.emulator.base.real_time import require_real_time
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.net.aio.remote_network import RemoteNetwork
from podwire.testing.backends.cluster_client import ClusterClient, listing_as_cluster
from podwire.testing.backends.leftovers import remove_leftovers
from podwire.testing.backends.machines import Machines, not_running
from podwire.testing.backends.subcommands import (
    begin_podwire,
    complete,
    complete_later,
    run_podwire,
    run_podwire_now,
)
from podwire.testing.event_loop import running_loop, warn_if_frozen

if TYPE_CHECKING:
    from collections.abc import Coroutine, Sequence

    from podwire.cluster.client.operator import Operator
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.warm import Running


WITH_PARENT: Final = "--with-parent"
# How long a supervisor may take to exit after SIGTERM, before ``stop`` takes over.
ENDING_S: Final = 5.0


def run_blocking[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine from synchronous code, whether or not this thread has an event loop."""
    from concurrent.futures import ThreadPoolExecutor

    from podwire.testing.instances.instance import outside_pods

    with ThreadPoolExecutor(1) as pool:
        return outside_pods().run(pool.submit, asyncio.run, work).result()


def _clean_up(directory: ClusterDirectory) -> None:
    """Remove what a cluster left that did not end by itself."""
    directory.remove_leftovers()
    directory.remove_kept_logs()


def _addresses(status: ClusterStatus) -> list[tuple[str, str | None]]:
    return [(node["name"], node.get("ip")) for node in status["nodes"]]


class RealTime(Machines):
    """A backend that reaches a running cluster by its name, however the cluster was started."""

    def __init__(self, name: str) -> None:
        require_real_time()
        features.load("diagnosis", "yaml")  # later, the imports would pause the served code
        self._name = name

    @abstractmethod
    def start_now(self, *, outlive: bool) -> None:
        """Like ``start``, but blocking; with ``outlive``, the cluster survives this process."""

    @abstractmethod
    def stop_now(self) -> None:
        """Like ``stop``, for synchronous code."""

    async def stop(self) -> None:
        """See ``Machines``."""
        await asyncio.to_thread(self.stop_now)

    async def status(self) -> ClusterStatus:
        """See ``Machines``."""
        if self._initial is None:
            raise not_running()
        running_loop()
        status = await fetch_status(self._name)
        self._follow_nodes(status)
        return status

    def _follow_nodes(self, status: ClusterStatus) -> None:
        """Update ``initial_status`` if the nodes have changed, unless the cluster has stopped."""
        if self._initial is not None and _addresses(status) != _addresses(self._initial):
            self._initial = status

    def machine(self, name: str) -> ComponentStatus:
        """See ``Machines``.  A new node can run pods before ``add_node`` returns."""
        if name and self.find(name) is None:
            run_blocking(self.status())
        return super().machine(name)

    def operator(self) -> Operator:
        """See ``Machines``."""
        from podwire.testing.backends.operators import PythonOperator

        return PythonOperator(self._name, context=self._name)

    @property
    def kubeconfig(self) -> Path:
        """See ``Machines``."""
        return Path(self.initial_status["kubeconfig"])

    def client(self) -> RestClient:
        """See ``Machines``."""
        return ClusterClient(KubeConfig.from_file(self.kubeconfig), user_agent="podwire-test")

    def network(
        self, api: RestClient, namespace: str, pod: str, node: str = "", container: str = ""
    ) -> RemoteNetwork:
        """See ``Machines``."""

        async def find() -> str:
            name = node or (await self.reachable_pod(api, namespace, pod))["spec"].get("nodeName")
            return str(self.machine(name or "")["control"])

        return RemoteNetwork(find, f"{namespace}/{pod}", container)

    def host_network(self) -> RemoteNetwork:
        """See ``Machines``."""

        async def find() -> str:
            status = self.initial_status
            if not status["nodes"]:
                raise PodwireError("the cluster has no running node")
            return (self.syncing_nodes(status) or status["nodes"])[0]["control"]

        return RemoteNetwork(find, "")

    async def injector(self, api: RestClient) -> Injector:
        """See ``Machines``."""
        status = await self.status()
        store, processes, list_objects = injector_parts(status)
        return Injector(status, store, processes, listing_as_cluster(list_objects))


def _status_in(output: str) -> ClusterStatus:
    """Return the status that ends the output of a warm start.  It repeats the warnings above it."""
    status: ClusterStatus = json.loads(output.rstrip().rpartition("\n")[2])
    return status


class Processes(RealTime):
    """The processes of ``podwire up``."""

    def __init__(self, name: str, options: Sequence[str], *, inline: str | None = None) -> None:
        """``options`` are those of ``podwire up``.  The cluster is fresh, so its etcd skips fsync.

        ``inline`` is the text of a cluster file that has no path.
        """
        super().__init__(name)
        self._options = ("--name", name, "--detach", "--fresh", "--only-new", *options)
        self._inline = inline
        # Holds the temporary file with that text until the start has ended.
        self._files = contextlib.ExitStack()
        # True from a successful ``up`` until the stop: this object owns the cluster of that name.
        self._is_started = False
        # The ``up`` that ``begin`` has launched and ``start_now`` has not yet waited for.
        self._starting: Running | None = None
        # The supervisor, if it stops with this process at the latest.
        self._supervisor: Running | None = None

    def _up(self, *, outlive: bool = False) -> tuple[str, ...]:
        """Return the arguments of ``podwire``, which are valid until ``_files`` is closed."""
        words = ("up", *self._options, *(() if outlive else (WITH_PARENT, "--no-dns-wait")))
        if self._inline is None:
            return words
        # The text can have passwords, and other users of the host can read a command line.
        folder = self._files.enter_context(tempfile.TemporaryDirectory(prefix="podwire-"))
        path = Path(folder, "cluster.json")
        path.write_text(self._inline, encoding="utf-8")
        return (*words, f"--inline-file={path}")

    async def start(self) -> None:
        """See ``Machines``."""
        warn_if_frozen()
        await asyncio.to_thread(remove_leftovers)
        with self._files:
            await self._start(self._up())

    async def _start(self, words: tuple[str, ...]) -> None:
        if (starting := begin_podwire(*words)) is not None:
            self._initial = _status_in(await complete_later(starting))
            self._supervisor, self._is_started = starting, True
            return
        await run_podwire(*words)
        self._is_started = True
        try:
            self._initial = await fetch_status(self._name)
        except BaseException:
            await self.stop()
            raise

    def begin(self) -> bool:
        """Begin a start that ``start_now`` completes; False if no warm process is available."""
        self._starting = begin_podwire(*self._up())
        if self._starting is None:
            self._files.close()
        return self._starting is not None

    def start_now(self, *, outlive: bool) -> None:
        """See ``RealTime``."""
        with self._files:
            self._start_now(self._up(outlive=outlive), outlive=outlive)

    def _start_now(self, words: tuple[str, ...], *, outlive: bool) -> None:
        starting, self._starting = self._starting, None
        if starting is None:
            remove_leftovers()
            starting = begin_podwire(*words)
        if starting is not None:
            self._initial = _status_in(complete(starting))
            self._is_started = True
            if outlive:
                starting.leave()
            else:
                self._supervisor = starting
            return
        run_podwire_now(*words)
        self._is_started = True
        try:
            self._initial = run_on_private_loop(fetch_status(self._name))
        except BaseException:
            self.stop_now()
            raise

    def give_up(self) -> None:
        """Cancel the start that ``begin`` initiated, and remove the cluster if it is already up."""
        starting, self._starting = self._starting, None
        if starting is not None:
            starting.terminate()
            if not starting.wait().exit_code:
                self._supervisor, self._is_started = starting, True
        self._files.close()
        self.stop_now()

    def begin_to_stop(self) -> None:
        """Signal the processes to stop; ``stop_now`` waits for them."""
        if self._supervisor is not None:
            self._supervisor.terminate()
        elif not self._is_foreign():
            run_on_private_loop(begin_to_stop(ClusterDirectory(self._name)))

    def stop_now(self) -> None:
        """See ``RealTime``."""
        if self._is_foreign():
            return
        self._initial, self._is_started = None, False
        directory = ClusterDirectory(self._name)
        supervisor, self._supervisor = self._supervisor, None
        if supervisor is not None:
            supervisor.terminate()
        if supervisor is None or not supervisor.has_ended(ENDING_S):
            run_on_private_loop(stop(directory))
        _clean_up(directory)

    def _is_foreign(self) -> bool:
        """True if the name belongs to a user's cluster, which this object has not started."""
        return not self._is_started and holds_user_data(ClusterDirectory(self._name).path)
