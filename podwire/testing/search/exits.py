"""Notices the programs that end with an error during a ``chaos()`` block, although not killed.

The remaining replicas would hide such a death from the test's assertions.  A program that nothing
restarts fails the block.  One that is restarted may exit on purpose, and only has to recover.
An exit that the test has awaited is accepted, and one that may be intended draws a warning.

In virtual time, a request changes the timing of a replay.  So the cluster is only contacted if it
has a pod that nothing restarts, or if a program has failed.

A restarted program has 330 s, or the ``startup_timeout`` of ``run()``, plus 31 s, to stay ready for
a second.  If a restart has failed within 15 s, the next one must also last twice as long as that
one.

These exits only draw a warning: any exit of served code; the last one of a program with
``restart=True``; one that the test has read but not awaited; the awaited exit of a program with
``port`` or ``ready``; and an exit before the block of a program with neither.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import controller_of, is_deleting, parse_time
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.conditions import is_ready
from podwire.testing.instances.errors import ErrorLog
from podwire.testing.known_exits import (
    REQUESTED_CODES,
    Awareness,
    failed_containers,
    is_error,
)
from podwire.testing.search.targets import key_of
from podwire.testing.serving.host_health import last_output, showing_output
from podwire.testing.serving.host_programs import until_exit
from podwire.testing.watches import all_of, first_of, time_limit, until

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.cluster_faults import ClusterFaults
    from podwire.testing.serving.host_health import HostProgram

    Key = tuple[str, str]

# A restarted program has recovered when it has run this long.  Many servers open their port before
# they read their files.
STABLE_S: Final = 1.0
# A restart that fails within this time suggests a crash loop; see ``_stable_s``.
MAX_LOOP_S: Final = 15.0
MAX_STABLE_S: Final = STABLE_S + 2 * MAX_LOOP_S


def _status(pod: Object) -> Object:
    statuses: list[Object] = pod["status"].get("containerStatuses") or [{}]
    return statuses[0]


def _has_succeeded(pod: Object) -> bool:
    """Return whether the previous run of a pod's program has exited without an error."""
    return bool(dig(_status(pod), "lastState", "terminated", "exitCode") == 0)


def _is_never_restarted(pod: Object) -> bool:
    return pod["spec"].get("restartPolicy") == "Never" and controller_of(pod) is None


def _stable_s(failed_restart_s: float) -> float:
    """Return how long a program must run to clearly outlast a restart that failed, if any."""
    return STABLE_S + (2 * failed_restart_s if failed_restart_s <= MAX_LOOP_S else 0)


def _warn(pod: str, code: int, when: str) -> None:
    """Warn of an exit; a search shows the warning once for all its runs."""
    log = ErrorLog()
    log.add_warning(f"chaos: the program of pod/{pod} exited with code {code} {when}.")
    log.report()


def warn_of_failed_pods(pods: Iterable[Object]) -> None:
    """Warn of the pods that have failed before a block, and that nothing restarts."""
    for pod in filter(_is_never_restarted, pods):
        for _, code in failed_containers(pod):
            _warn(pod["metadata"]["name"], code, "before the block")


class Exits:
    """Watches the programs of one block; ``pods`` are the live pods when it begins."""

    def __init__(self, cluster: ClusterFaults, pods: Collection[Object]) -> None:
        self._cluster = cluster
        self._ended_before = [
            program for program in cluster._host_programs if program.process.returncode is not None
        ]
        # The programs whose exit in the block the test knows of; each gets one warning at most.
        self._accepted: set[HostProgram] = set()
        self._served_failures = {replica: replica.failures for replica in cluster._served.values()}
        self._never_restarted = {pod["metadata"]["uid"] for pod in pods if _is_never_restarted(pod)}
        self._restarts = {pod["metadata"]["uid"]: _status(pod).get("restartCount") for pod in pods}
        self._request_warnings()

    def _request_warnings(self) -> None:
        for replica in self._cluster._served.values():
            replica.warns_of_failures = True

    def failing_served_pods(self) -> list[Key]:
        """Return the pods whose served code has failed in the block, and has not recovered yet."""
        now = asyncio.get_running_loop().time()
        return [
            (namespace, name)
            for (namespace, name, _), replica in self._cluster._served.items()
            if replica.failures > self._served_failures.get(replica, 0)
            and not replica.has_run_since(now - _stable_s(replica.failed_restart_s))
        ]

    async def guard(self, recover: Callable[[], Awaitable[None]], killed: Collection[Key]) -> None:
        """Wait for ``recover`` and the host programs; raise PodwireError if a program has died."""
        self._request_warnings()  # also of the pods that are new
        for program in self._ended_before:
            await self._check_exit(program)
        programs = [each for each in self._cluster._host_programs if each not in self._ended_before]

        async def recover_all() -> None:
            # These come first, because their time limits are shorter.
            await all_of(*(self._until_serving(each) for each in programs))
            await recover()
            unchecked = [each.pod for each in programs if each.ready is None]
            if any((pod.namespace, pod.name) in killed for pod in unchecked):
                await asyncio.sleep(STABLE_S)

        async def watch() -> None:
            await all_of(*map(self._check_exit, programs))
            await asyncio.Event().wait()

        if programs:
            await first_of(watch(), recover_all())
        else:
            await recover()
        for program in programs:
            if program.process.returncode is not None:
                await self._check_exit(program)
            elif program.restarts:
                await self._warn_of_restart(program)
        if self._never_restarted:
            await self._check_containers(killed)

    async def until_stable(self, namespace: str, name: str) -> None:
        """Return when a pod has been ready for a while without failing, or is deleted."""

        def are_up(pods: dict[str, Object]) -> bool:
            return all(is_ready(pod) or _has_succeeded(pod) for pod in pods.values())

        client, restarts = self._cluster._api.client, None
        while True:
            pod = (await until(client, PODS, namespace, are_up, name=name)).get(name)
            if pod is None or _has_succeeded(pod) or _status(pod).get("restartCount") == restarts:
                return
            restarts = _status(pod).get("restartCount")
            await asyncio.sleep(_stable_s(self._failed_restart_s(pod)))

    def _last_failure(self, pod: Object) -> Object | None:
        """Return the end of a pod's previous run, if that has failed since the block began."""
        end: Object = dig(_status(pod), "lastState", "terminated") or {}
        is_new = _status(pod).get("restartCount") != self._restarts.get(pod["metadata"]["uid"])
        return end if is_new and is_error(end) else None

    def _failed_restart_s(self, pod: Object) -> float:
        """Return how long the previous run of a ready pod lasted, if it was a failed restart."""
        end = self._last_failure(pod)
        if end is None or _status(pod)["restartCount"] <= 1 or not end.get("startedAt"):
            return 0
        return parse_time(end["finishedAt"]) - parse_time(end["startedAt"])

    async def _warn_of_restart(self, program: HostProgram) -> None:
        if (pod := await self._pod_of(program)) and (end := self._last_failure(pod)):
            _warn(program.pod.name, end["exitCode"], "and was restarted")

    async def _until_serving(self, program: HostProgram) -> None:
        """Wait for what ``restart=`` and ``ready=`` promise, unless the program ends."""
        machines, client, pod = self._cluster._machines, self._cluster._api.client, program.pod

        async def wait() -> None:
            async with showing_output(machines, client, pod.namespace, pod.name):
                if program.restarts:
                    missing = f"pod/{pod.name} did not become ready and keep running"
                    async with time_limit(
                        program.limit_s + MAX_STABLE_S, missing, "see its output"
                    ):
                        await self.until_stable(pod.namespace, pod.name)
                    await program.until_listening(machines, client)
                await program.until_check_passes(machines, client)

        try:
            await first_of(wait(), until_exit(program.process))
        except (PodwireError, TimeoutError) as error:
            if program.process.returncode is None and await self._pod_of(program):
                error.add_note("chaos() had healed all faults before it began to wait.")
                raise

    async def _check_exit(self, program: HostProgram) -> None:
        """Wait for the end of a host program, and raise PodwireError if it has failed."""
        code = await until_exit(program.process)
        # A negative code is that of the keeper, which only the test kills.
        if code < 0 or code in REQUESTED_CODES or program not in self._cluster._host_programs:
            return
        if program.stop_marker.exists() or program in self._accepted:
            return
        if (pod := await self._pod_of(program)) is None:
            return
        of_pod = self._cluster._known_exits.of(pod, pod["spec"]["containers"][0]["name"])
        awareness = max(program.handle.awareness, of_pod)
        if program not in self._ended_before:
            if awareness is Awareness.UNNOTICED:
                remedy = "await its process in the block, or pass restart=True to run()"
                await self._fail(pod, "", code, remedy)
            self._accepted.add(program)
            # A server may be awaited by a task that only collects its output.
            if awareness is Awareness.SEEN or program.is_server:
                _warn(program.pod.name, code, "during the block")
            return
        if program.is_server and awareness is not Awareness.AWAITED:
            await self._fail(pod, "", code, "leave its run() block before chaos() begins")
        _warn(program.pod.name, code, "before the block")

    async def _pod_of(self, program: HostProgram) -> Object | None:
        """Return a program's pod, or None after its deletion, which also ends the program."""
        for pod in (await self._cluster._api.client.list(PODS, program.pod.namespace)).items:
            if pod["metadata"]["uid"] == program.pod.uid and not is_deleting(pod):
                return pod
        return None

    async def _check_containers(self, killed: Collection[Key]) -> None:
        """Raise PodwireError if a container has failed unnoticed in a pod that nothing restarts."""
        for pod in (await self._cluster._api.client.list(PODS)).items:
            is_watched = pod["metadata"]["uid"] in self._never_restarted
            if not is_watched or key_of(pod) in killed or is_deleting(pod):
                continue
            for container, code in failed_containers(pod):
                awareness = self._cluster._known_exits.of(pod, container)
                if awareness is Awareness.UNNOTICED:
                    remedy = (
                        "await its end with cluster.wait() in the block, or use a Job or another "
                        "restartPolicy"
                    )
                    await self._fail(pod, container, code, remedy)
                if awareness is Awareness.SEEN:
                    _warn(pod["metadata"]["name"], code, "during the block")

    async def _fail(self, pod: Object, container: str, code: int, remedy: str) -> NoReturn:
        namespace, name = key_of(pod)
        machines, client = self._cluster._machines, self._cluster._api.client
        output = await last_output(machines, client, namespace, name, container)
        raise PodwireError(
            f"chaos: the program of pod/{name} exited with code {code}, although no fault killed "
            f"it; if that is intended, {remedy}.\n{output}"
        )
