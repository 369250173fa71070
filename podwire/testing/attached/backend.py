"""The backend for a cluster that somebody else has started."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import functools
import os
import shlex
import sys
import time
from concurrent.futures import Future
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core import permissive
from podwire.cluster.client.faults import injector_of
from podwire.cluster.client.status import (
    check_api_server,
    fetch_status,
    machines_of,
    running_clusters,
)
from podwire.cluster.client.topology import events_of, with_all_faults
from podwire.cluster.spec.names import CONTROL_SUFFIX, check_cluster_name
from podwire.cluster.state.contents import ATTACHED, ATTACHED_CLIENT
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import home
from podwire.cluster.state.kubeconfig import render_kubeconfig
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.descriptors import LOCK_SH
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.changes.ownership import is_replaceable, owners_of, with_derived
from podwire.emulator.kube.changes.protocol import RUN_SEPARATOR, RUN_VARIABLE
from podwire.emulator.kube.changes.run_client import read_records
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.listing import list_everything
from podwire.emulator.kube.client.meta import uid_of
from podwire.emulator.kube.client.resource import CLUSTERROLEBINDINGS, SERVICES
from podwire.emulator.kube.client.rest import PATCH_TYPES, RestClient
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.topology import Topology
from podwire.testing.attached.ended_runs import EndedRuns, Outcome
from podwire.testing.attached.entries import KernelSetting
from podwire.testing.attached.faults import RecordingInjector
from podwire.testing.attached.ledger import Ledger, exclusive_turn
from podwire.testing.backends.cluster_client import ClusterClient
from podwire.testing.backends.machines import not_running
from podwire.testing.backends.processes import RealTime, run_blocking
from podwire.testing.instances.instance import outside_pods

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Mapping, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RawResponse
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


class _RunClient(ClusterClient):
    """Applies nothing during another run's cleanup, which may be about to delete that object."""

    def __init__(self, config: KubeConfig, ledger: Ledger) -> None:
        super().__init__(config, user_agent="podwire-test")
        self._ledger = ledger

    async def _once(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
    ) -> RawResponse:
        self._ledger.may_have_written |= method != "GET"
        applies = PATCH_TYPES["apply"] in (headers or {}).values()
        turn = exclusive_turn(self._ledger.path.parent, LOCK_SH)
        async with turn if applies else contextlib.nullcontext():
            return await super()._once(method, path, params, data, headers)


class Attached(RealTime):
    """The processes of a running cluster: ``start`` attaches to them, and ``stop`` detaches."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._directory = ClusterDirectory(name)
        self._ledgers = self._directory.path / ATTACHED
        self._own: Ledger | None = None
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
            outcome = await EndedRuns(self._ledgers).clean_up(self._name, self._config)
            # What earlier runs have left is no failure of this one.
            for problem in outcome.problems:
                print(printable(f"cluster {self._name!r}: {problem}"), file=sys.stderr)
            self._report(outcome)
            status = await fetch_status(self._name)
            self.has_dns = await self._finds_dns(status)
            self.is_permissive = await self._finds_permissive_binding(status)
            self._own, self._initial = Ledger.begin(self._ledgers), status
        self.run_id = self._own.run
        self._detached: Future[None] = Future()
        self._detached.set_running_or_notify_cancel()  # a reader of events cannot cancel it

    async def _finds_dns(self, status: ClusterStatus) -> bool:
        """Look for cluster DNS, which is assumed while the API server is unavailable."""
        with contextlib.suppress(PodwireError, OSError):
            check_api_server(status)
            async with asyncio.timeout(API_TIMEOUT_S), RestClient(self._config) as client:
                services = (await client.list(SERVICES, "kube-system")).items
                return "kube-dns" in map(name_of, services)
        return True

    async def _finds_permissive_binding(self, status: ClusterStatus) -> bool:
        with contextlib.suppress(PodwireError, OSError):
            check_api_server(status)
            async with asyncio.timeout(API_TIMEOUT_S), RestClient(self._config) as client:
                await client.get(CLUSTERROLEBINDINGS, "", permissive.NAME)
                return True
        return False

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
        ledger, self._own, self._initial = self._own, None, None
        if ledger is None:
            return
        self._detached.set_result(None)
        outcome = run_blocking(self._clean_up(ledger))
        try:
            self._report(outcome)
        finally:
            if outcome.problems:
                problems = abridged(outcome.problems, MAX_NAMED)
                raise PodwireError(f"cluster {self._name!r}: {problems}")

    async def _clean_up(self, ledger: Ledger) -> Outcome:
        try:
            if not self._ledgers.exists():  # the user has removed the cluster
                return Outcome()
            async with exclusive_turn(self._ledgers):
                if ledger.is_untouched:  # it can detach while the control plane is down
                    ledger.remove(with_clients=False)
                    return Outcome()
                outcome = await EndedRuns(self._ledgers, ledger).clean_up(self._name, self._config)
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
        if outcome.kept:
            issue_warning(
                f"cluster {self._name!r}: did not remove {abridged(outcome.kept, MAX_NAMED)}; that "
                "now counts as yours.  To have the test's kubectl or helm undone too, pass it "
                "--kubeconfig with cluster.kubeconfig"
            )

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

    @property
    def _token(self) -> str:
        return f"{self._config.token}{RUN_SEPARATOR}{self._ledger.run}"

    @property
    def kubeconfig(self) -> Path:
        """See ``Machines``.  The file and its token outlast the run, as a client's cache does."""
        path = self._ledgers / f"{ATTACHED_CLIENT}{self._ledger.run}"
        if not os.path.exists(path):
            server, ca = self._config.server, self._config.ca_pem.encode()
            text = render_kubeconfig(cluster=self._name, server=server, ca=ca, token=self._token)
            outside_pods().run(replace_file, path, text.encode())
            outside_pods().run(atexit.register, path.unlink, missing_ok=True)
        return path

    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str = "") -> Completed:
        """See ``Machines``."""
        if any("kubectl" in word for word in argv):
            self._ledger.may_have_written = True
            argv = ("sh", "-c", f"{RUN_VARIABLE}={self._ledger.run} {shlex.join(argv)}")
        return await super().run_on_node(node, argv, stdin)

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
        config = replace(self._config, token=self._token, client_cert_pem="", client_key_pem="")
        return _RunClient(config, self._ledger)

    async def injector(self, api: RestClient) -> RecordingInjector:
        """See ``Machines``."""
        return RecordingInjector(await self.status(), self._ledger)

    async def owns(self, api: RestClient, obj: Object) -> bool:
        """See ``Machines``."""
        run = self._ledger.run
        created = {
            each.uid for each in await read_records(api) if each.is_created and each.run == run
        }
        listed = await list_everything(api, namespace_of(obj)) if created and owners_of(obj) else ()
        return uid_of(obj) in with_derived(created, [each for _, each in listed])

    async def may_delete(self, api: RestClient, obj: Object) -> bool:
        """See ``Machines``."""
        return is_replaceable({"kind": "Pod", **obj}) or await self.owns(api, obj)

    def note_setting(
        self, node: str, read: Sequence[str], words: str, restore: Sequence[str]
    ) -> Callable[[], None]:
        """See ``Machines``."""
        if (machine := self.find(node)) is None:
            raise UsageError(f"unknown node {node!r} (available: {', '.join(self.nodes)})")
        key = self._ledger.write(KernelSetting(time.time(), machine["name"], read, words, restore))
        return functools.partial(self._ledger.erase, key)
