"""The startup and shutdown of ``podwire.Cluster``."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING, Any, NoReturn, Self

from podwire.cluster.spec.options import ClusterOptions, to_flags
from podwire.emulator.base.cpython.collector import COLLECTOR
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.host.server_programs import untested_warning
from podwire.testing.backends.processes import Processes, RealTime, run_blocking
from podwire.testing.connection import Connection
from podwire.testing.event_loop import running_loop
from podwire.testing.given_file import GivenFile
from podwire.testing.journal import Journal, is_failure
from podwire.testing.observer import current_observer
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.serving.images.blocks import ImageBlocks
from podwire.testing.serving.supervision import Supervision
from podwire.testing.stopped_loops import explain, stopped_replicas
from podwire.testing.unawaited import reject_unused

if TYPE_CHECKING:
    import asyncio
    from pathlib import Path

    from podwire.testing.backends.machines import Machines
    from podwire.testing.known_exits import KnownExits
    from podwire.testing.objects import Objects
    from podwire.testing.serving.host_health import HostProgram
    from podwire.testing.serving.replica import Place, Replica


class ClusterLifecycle:
    """The life cycle of a cluster."""

    def __init__(self, file: object, options: ClusterOptions, time: str) -> None:
        self.name = options.name or f"test-{os.urandom(4).hex()}"
        given = GivenFile.of(file)
        self._machines: Machines
        if time == "virtual":
            from podwire.cluster.spec.cluster_file import kubernetes_option, read_spec
            from podwire.cluster.spec.request import topology_option

            with COLLECTOR.importing("podwire.testing.backends.virtual"):
                from podwire.testing.backends.virtual import Simulated

            text = given.read()
            topology = topology_option(options.topology, given.path, text)
            # With the file's directory as an option, the error is the one about virtual time.
            kubernetes = kubernetes_option(options.kubernetes, None, text)
            self._machines = Simulated(
                read_spec(options._replace(text=text, kubernetes=kubernetes, topology=topology))
            )
        elif time == "real":
            paths = [] if given.path is None else [given.path]
            self._machines = Processes(self.name, [*to_flags(options), *paths], inline=given.inline)
        else:
            raise UsageError(f"time: expected 'real' or 'virtual', got {time!r}")
        self._machines.network_argument = options.network
        fields = given.fields()
        self.has_dns = options.dns is not False and fields.get("dns") is not False
        # Whether programs can resolve names.
        self._dns_answers = False
        self._installs_network = (
            options.install_network and fields.get("installNetwork") is not False
        )
        # Whether a wait for cluster DNS has ended since the start, with any result.
        self._has_awaited_dns = False
        self._chaos = ChaosPlan()
        self._is_stopping = False
        # Fixtures, tests and a ``SyncCluster`` can each use the cluster on a loop of their own.
        self._connections: dict[asyncio.AbstractEventLoop, Connection] = {}
        self._supervision = Supervision()
        self._journal = Journal(self._supervision.faults)
        # The host names and Kubernetes names of the nodes that ``remove_node`` was called for.
        self._removed_nodes: set[str] = set()
        # The programs of the open ``serve`` blocks.
        self._served: dict[Place, Replica] = {}
        # The programs of the open ``run`` blocks.
        self._host_programs: list[HostProgram] = []
        self._image_blocks = ImageBlocks()

    async def __aenter__(self) -> Self:
        """Start the cluster; raise ``PodwireError`` if it fails to start."""
        running_loop()
        self._is_stopping = False
        # A replay starts the cluster again, and must wait for its DNS as the first start did.
        self._dns_answers = self._has_awaited_dns = False
        self._image_blocks = ImageBlocks()
        self._supervision = Supervision()  # its pods get the same UIDs and times again
        self._journal.periods = self._supervision.faults
        await self._machines.start()
        try:
            self._on_started()
        except Warning:  # from ``-W error``
            await self._machines.stop()
            raise
        return self

    async def __aexit__(self, *exc: Any) -> None:
        __tracebackhide__ = True
        try:
            if any(map(is_failure, exc)) and (observer := current_observer()):
                await observer.on_failure(self)
        finally:
            self._on_stopping()
            # Those of other loops close with their loops.
            connections, self._connections = self._connections, {}
            try:
                if connection := connections.get(running_loop()):
                    await connection.close()
            finally:
                await self._machines.stop()
        self._supervision.raise_remaining(exc[1])
        reject_unused(self._journal, exc[1])

    if not TYPE_CHECKING:

        def __enter__(self) -> NoReturn:
            raise TypeError("use 'async with podwire.Cluster(…)', or 'with podwire.SyncCluster(…)'")

        def __exit__(self, *_: object) -> None:
            """Never runs, but Python looks it up before it calls ``__enter__``."""

    def start(self, *, outlive: bool = False) -> Self:
        """Start the cluster from synchronous code, such as a fixture, and return it.

        Call ``stop`` to remove the cluster.  With ``outlive=True``, it keeps running after this
        process exits.

        Raises ``UsageError`` for invalid settings or virtual time, and ``PodwireError`` if the
        cluster fails to start.
        """
        self._is_stopping = False
        self._real_time().start_now(outlive=outlive)
        try:
            self._on_started()
        except Warning:  # from ``-W error``
            self._real_time().stop_now()
            raise
        return self

    def begin(self) -> bool:
        """Begin starting the cluster in the background; ``start`` completes the startup.

        Returns False if a background start is not possible; ``start`` then does all the work.
        Raises ``UsageError`` in virtual time.
        """
        return self._processes("begin").begin()

    def give_up(self) -> None:
        """Cancel the startup that ``begin`` initiated, and remove the cluster.

        Raises ``UsageError`` in virtual time.
        """
        self._processes("give_up").give_up()

    def begin_to_stop(self) -> None:
        """Begin stopping the cluster in the background; ``stop`` completes the shutdown.

        Raises ``UsageError`` in virtual time.
        """
        self._processes("begin_to_stop").begin_to_stop()
        self._on_stopping()

    def stop(self) -> None:
        """Stop the cluster that ``start`` started, and remove its files.

        Raises ``UsageError`` in virtual time.
        """
        machines = self._real_time()
        try:
            # In a ``finally`` clause, this is the exception that is about to fail the test.
            if is_failure(sys.exception()) and (observer := current_observer()):
                run_blocking(observer.on_failure(self))
        finally:
            self._on_stopping()
            machines.stop_now()
            self._connections = {}  # a later start needs a new client
        self._supervision.raise_remaining(sys.exception())
        reject_unused(self._journal, sys.exception())

    def _share_programs(self, other: ClusterLifecycle) -> None:
        """Let faults know the programs of another object that is attached to the same cluster."""
        self._served, self._host_programs = other._served, other._host_programs
        self._image_blocks = other._image_blocks
        self._supervision.share(other._supervision)
        self._journal.periods = self._supervision.faults

    @property
    def _known_exits(self) -> KnownExits:
        return self._supervision.known_exits

    def _on_stopping(self) -> None:
        self._is_stopping = True
        self._supervision.stop()
        if observer := current_observer():
            observer.on_stopping(self)

    def _on_started(self) -> None:
        if self._machines.has_dns is not None:
            self.has_dns = self._machines.has_dns
        if isinstance(self._machines, Processes):
            for text in self._machines.initial_status.get("warnings", ()):
                issue_warning(text)
        self._warn_about_version()
        if observer := current_observer():
            observer.on_started(self)

    def _warn_about_version(self) -> None:
        """Repeat the warning of ``podwire up``, whose output is not shown."""
        control_plane = self._machines.initial_status["controlplane"]
        if "kubernetes" in control_plane and (text := untested_warning(control_plane["version"])):
            issue_warning(text)

    def _processes(self, method: str) -> Processes:
        if not isinstance(machines := self._real_time(), Processes):
            raise UsageError(
                f"{method}() does not apply to an attached cluster, which is neither started nor "
                "stopped: start() attaches, and stop() detaches"
            )
        return machines

    def _real_time(self) -> RealTime:
        if not isinstance(self._machines, RealTime):
            raise UsageError(
                "start a cluster in virtual time with 'async with', inside podwire.run"
            )
        return self._machines

    @property
    def kubeconfig(self) -> Path:
        """The path of the cluster's kubeconfig, for ``KUBECONFIG``.

        Raises ``UsageError`` if the cluster is not running or uses virtual time.
        """
        return self._machines.kubeconfig

    @property
    def nodes(self) -> tuple[str, ...]:
        """The host names of the nodes; raises ``UsageError`` if the cluster is not running."""
        return self._machines.nodes

    @property
    def clients(self) -> tuple[str, ...]:
        """The names of the clients; raises ``UsageError`` if the cluster is not running."""
        return tuple(client["name"] for client in self._machines.initial_status["clients"])

    @property
    def routers(self) -> tuple[str, ...]:
        """The names of the routers; raises ``UsageError`` if the cluster is not running."""
        return tuple(router["name"] for router in self._machines.initial_status["routers"])

    @property
    def _api(self) -> Objects:
        """The API objects, accessed through the running loop's connection."""
        return self._connection.objects

    @property
    def _connection(self) -> Connection:
        """The running loop's connection.  Other loops keep theirs for served code and URLs."""
        loop = running_loop()
        if (connection := self._connections.get(loop)) is None:
            for closed in [each for each in [*self._connections] if each.is_closed()]:
                self._connections.pop(closed, None)
            connection = self._connections[loop] = Connection(loop, self._machines.client())
            if stopped := stopped_replicas(self._served):
                issue_warning(explain(stopped))
        return connection
