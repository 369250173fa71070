"""The backend for a cluster that somebody else has started."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import sys
import time
from concurrent.futures import Future
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.faults import injector_of
from podwire.cluster.client.status import (
    check_api_server,
    fetch_status,
    machines_of,
    running_clusters,
)
from podwire.cluster.client.topology import events_of, with_all_faults
from podwire.cluster.spec.names import CONTROL_SUFFIX, check_cluster_name
from podwire.cluster.state.contents import ATTACHED
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import home
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.topology import Topology
from podwire.testing.attached.children import exclude_children, include_children
from podwire.testing.attached.cleanup import Outcome, clean_up
from podwire.testing.attached.entries import KernelSetting
from podwire.testing.attached.faults import RecordingInjector
from podwire.testing.attached.ledger import Ledger, exclusive_turn
from podwire.testing.attached.proxy import Proxy
from podwire.testing.attached.reading import read
from podwire.testing.attached.recorder import Recorder, RecordingClient
from podwire.testing.backends.machines import not_running
from podwire.testing.backends.processes import RealTime, run_blocking
from podwire.testing.instances.instance import outside_pods

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.events import Event
    from podwire.testing.observed import Completed

# Running clusters in an error, and problems in a warning.
MAX_NAMED: Final = 10
# How often the status is fetched while it disagrees with the control sockets.
REFRESH_S: Final = 1.0
API_TIMEOUT_S: Final = 10.0


async def attachable_status(name: str) -> ClusterStatus:
    """Return a cluster's status; raises UsageError if it is not running."""
    check_cluster_name(name)
    if not ClusterDirectory(name).is_running():
        running = abridged(running_clusters(), MAX_NAMED) or "none"
        raise UsageError(
            f"cannot attach to cluster {name!r}: it is not running (running in {home()}: "
            f"{running}); start it first, or check the name and PODWIRE_HOME"
        )
    return await fetch_status(name)


class Attached(RealTime):
    """The processes of a running cluster: ``start`` attaches to them, and ``stop`` detaches."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._directory = ClusterDirectory(name)
        self._ledgers = self._directory.path / ATTACHED
        self._own: Ledger | None = None
        self._proxy: Proxy | None = None
        # The control sockets that last caused a refresh of the status, and its monotonic time.
        self._refreshed: tuple[set[str], float] = (set(), 0)

    @property
    def _ledger(self) -> Ledger:
        if self._own is None:
            raise not_running()
        return self._own

    async def start(self) -> None:
        """See ``Machines``."""
        if isinstance(asyncio.get_running_loop(), SimLoop):
            raise UsageError("Cluster.attach needs real time: its cluster cannot use virtual time")
        if self._own is not None:
            raise UsageError("this Cluster is already attached; call Cluster.attach again instead")
        status = await attachable_status(self._name)
        # The user may have selected another context in the file.
        self._config = KubeConfig.from_file(status["kubeconfig"], self._name)
        async with exclusive_turn(self._ledgers):
            self._report(await clean_up(self._name, self._config, self._ledgers))
            status = await fetch_status(self._name)
            self.has_dns = await self._finds_dns(status)
            ledger, own = Ledger.begin(self._ledgers), Path(status["kubeconfig"])
            try:
                outside_pods().run(include_children, self._name, self._config, own, ledger)
            except BaseException:
                ledger.end()
                raise
            self._own, self._initial = ledger, status
        self.run_id = self._own.run
        self._detached: Future[None] = Future()
        self._detached.set_running_or_notify_cancel()  # a reader of events cannot cancel it

    async def _finds_dns(self, status: ClusterStatus) -> bool:
        """Look for cluster DNS, which is assumed while the API server is unavailable."""
        with contextlib.suppress(PodwireError, OSError):
            check_api_server(status)
            async with asyncio.timeout(API_TIMEOUT_S), RestClient(self._config) as client:
                return bool(await read(client, SERVICES.path("kube-system"), "kube-dns"))
        return True

    async def stop(self) -> None:
        """See ``Machines``.  The cleanup also completes if the caller is cancelled."""
        stopping = asyncio.get_running_loop().run_in_executor(None, self.stop_now)
        try:
            await shielded(stopping)
        except asyncio.CancelledError:
            await shielded(stopping)
            raise

    def start_now(self, *, outlive: bool) -> None:
        """See ``RealTime``."""
        if outlive:
            raise UsageError("outlive does not apply to an attached cluster, which keeps running")
        run_blocking(self.start())

    def stop_now(self) -> None:
        """See ``RealTime``."""
        ledger, proxy = self._own, self._proxy
        self._own = self._proxy = self._initial = None
        if proxy is not None:
            proxy.close()
        if ledger is not None:
            outside_pods().run(exclude_children, ledger)
            self._detached.set_result(None)
            self._report(run_blocking(self._clean_up(ledger)))

    async def _clean_up(self, ledger: Ledger) -> Outcome:
        try:
            if not self._ledgers.exists():  # the user has removed the cluster
                return Outcome()
            ledger.note_detached()
            async with exclusive_turn(self._ledgers):
                outcome = await clean_up(self._name, self._config, self._ledgers, ledger)
                ledger.end()  # before the turn of a run that shares an entry
                return outcome
        except (PodwireError, OSError) as error:
            problem = f"could not clean up: {error}; the next attached run will try again"
            return Outcome(problems=[problem])
        finally:
            ledger.end()

    def _report(self, outcome: Outcome) -> None:
        for name in outcome.removed:
            text = f"cluster {self._name!r}: removed {name}, which an earlier attached test left"
            print(printable(text), file=sys.stderr)
        for name, doubt in outcome.doubted.items():
            text = f"cluster {self._name!r}: removed the test's {name}, although {doubt}"
            print(printable(text), file=sys.stderr)
        problems = outcome.problems
        for problem in problems[:MAX_NAMED]:
            issue_warning(f"cluster {self._name!r}: {problem}")
        if rest := problems[MAX_NAMED:]:
            issue_warning(f"cluster {self._name!r}: {len(rest)} more remain")

    async def status(self) -> ClusterStatus:
        """See ``Machines``."""
        status = await super().status()
        if self._initial is not None:
            self._initial = status
        return status

    @property
    def initial_status(self) -> ClusterStatus:
        """See ``Machines``.  It is fetched again when a machine has joined or left."""
        known = {Path(each["control"]).stem for each in machines_of(super().initial_status)}
        sockets = {path.stem for path in self._directory.sockets.glob(f"*{CONTROL_SUFFIX}")}
        sockets -= {"supervisor", "controlplane"}
        earlier, at = self._refreshed
        if sockets != known and (sockets != earlier or time.monotonic() > at + REFRESH_S):
            with contextlib.suppress(PodwireError, OSError):  # the next operation reports it
                run_blocking(self.status())
            self._refreshed = sockets, time.monotonic()
        return super().initial_status

    def syncing_nodes(self, status: ClusterStatus) -> list[ComponentStatus]:
        """See ``Machines``.  A test cannot wait for the user to repair a node."""
        stalled = injector_of(status).stalled_nodes()
        return [
            node
            for node in super().syncing_nodes(status)
            if node["ready"] and "lost" not in node and node["name"] not in stalled
        ]

    def _running_proxy(self) -> Proxy:
        if self._proxy is None:
            path, recorder = self._ledger.path, functools.partial(Recorder, self._ledger)
            self._proxy = outside_pods().run(Proxy, self._name, self._config, path, recorder)
        return self._proxy

    @property
    def kubeconfig(self) -> Path:
        """See ``Machines``."""
        if self._own is None:
            raise not_running()
        return self._running_proxy().kubeconfig

    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str = "") -> Completed:
        """See ``Machines``."""
        if not any("kubectl" in word for word in argv):
            return await super().run_on_node(node, argv, stdin)
        from podwire.testing.attached.node_kubectl import through_proxy

        await self.check_working(node)
        control = self.machine(node)["control"]
        async with through_proxy(self._running_proxy(), control, argv) as command:
            return await super().run_on_node(node, command, stdin)

    async def topology(self) -> Topology:
        """See ``Machines``."""
        return Topology.from_json((await with_all_faults(await self.status()))["topology"])

    async def events(self) -> AsyncGenerator[Event]:
        """See ``Machines``.  The stream ends when the run does."""
        if self._own is None:
            raise not_running()
        detached = asyncio.wrap_future(self._detached)
        async with contextlib.aclosing(events_of(self._name)) as source:
            while True:
                event = asyncio.ensure_future(anext(source))
                try:
                    await asyncio.wait((event, detached), return_when=asyncio.FIRST_COMPLETED)
                finally:
                    event.cancel()
                    await asyncio.wait((event,))
                if event.cancelled():
                    return
                yield event.result()

    def client(self) -> RestClient:
        """See ``Machines``."""
        ledger = self._ledger
        return RecordingClient(self._config, ledger)

    async def injector(self, api: RestClient) -> RecordingInjector:
        """See ``Machines``."""
        return RecordingInjector(await self.status(), self._ledger)

    async def owns(self, api: RestClient, obj: Object) -> bool:
        """See ``Machines``."""
        return await Recorder(self._ledger, api).owns(obj)

    async def may_delete(self, api: RestClient, obj: Object) -> bool:
        """See ``Machines``."""
        return await Recorder(self._ledger, api).may_delete(obj)

    def note_setting(
        self, node: str, read: Sequence[str], words: str, restore: Sequence[str]
    ) -> Callable[[], None]:
        """See ``Machines``."""
        if (machine := self.find(node)) is None:
            raise UsageError(f"unknown node {node!r} (available: {', '.join(self.nodes)})")
        key = self._ledger.write(KernelSetting(time.time(), machine["name"], read, words, restore))
        return functools.partial(self._ledger.erase, key)
