"""Waits after a test until the programs of wider fixtures serve again.

A healed crash only begins the restart, which the next test must not see.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.testing.backends.processes import run_blocking
from podwire.testing.conditions import is_ready
from podwire.testing.polling import poll
from podwire.testing.serving.host_health import HostProgram, showing_output
from podwire.testing.watches import time_limit, until, until_served

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.cluster import Cluster
    from podwire.testing.serving.replica import Replica

    Program = HostProgram | Replica

# Longer than the kubelet's longest back-off.
WITHIN_S: Final = 330.0


@contextlib.contextmanager
def recovering(cluster: Cluster) -> Generator[None]:
    """After the block, wait for the programs that were ready before it.

    Raises TimeoutError, or AssertionError if one has ended for good.
    """
    machines = cluster._machines
    programs = _programs(cluster)
    before = run_blocking(_ready_pods(machines)) if programs else {}
    yield
    ended = []
    for key, program in programs.items():
        if key not in before or program not in (*cluster._served.values(), *cluster._host_programs):
            continue
        waiting = _until_recovered(machines, program, before[key])
        loop = None if isinstance(program, HostProgram) else program._loop
        if loop is None or loop.is_running() or loop.is_closed():
            has_recovered = run_blocking(waiting)
        else:  # an async fixture's loop stops between tests
            has_recovered = loop.run_until_complete(waiting)
        if not has_recovered:
            ended.append(f"pod/{key[1]}")
    if ended:
        raise AssertionError(
            f"the program of {' and '.join(ended)} has ended during the test, and later tests of "
            "its fixture would miss it: use crash(), after which it restarts"
        )


def _programs(cluster: Cluster) -> dict[tuple[str, str], Program]:
    """Return the programs of the open ``serve`` and ``run`` blocks by namespace and pod."""
    served = {each.place[:2]: each for each in [*cluster._served.values()] if each.keeps_running}
    servers = [each for each in cluster._host_programs if each.is_server and not _has_ended(each)]
    return {**served, **{(each.pod.namespace, each.pod.name): each for each in servers}}


async def _ready_pods(machines: Machines) -> dict[tuple[str, str], Object]:
    async with machines.client() as api:
        pods = (await api.list(PODS)).items
    return {(namespace_of(pod), name_of(pod)): pod for pod in pods if is_ready(pod)}


async def _until_recovered(machines: Machines, program: Program, pod: Object) -> bool:
    namespace, name = namespace_of(pod), name_of(pod)
    missing = f"pod/{name}, which a wider fixture runs, did not recover from the test"
    async with (
        machines.client() as api,
        showing_output(machines, api, namespace, name),
        time_limit(WITHIN_S, missing, "check its logs and readiness probe"),
    ):
        uids = {each["metadata"]["uid"] for each in (await api.list(PODS, namespace)).items}
        is_deleted = pod["metadata"]["uid"] not in uids
        if is_deleted and pod["metadata"].get("ownerReferences"):
            return True  # its workload replaces it
        if is_deleted or (isinstance(program, HostProgram) and _has_ended(program)):
            return False
        # The pod's status can be older than the crash, so the program is asked first.
        if isinstance(program, HostProgram):
            await program.until_listening(machines, api)
            await program.until_check_passes(machines, api)
        else:
            await poll(lambda: program._living() is not None, bool, WITHIN_S)
        await _until_forwarded(machines, api, namespace, name)
    return True


def _has_ended(program: HostProgram) -> bool:
    return program.process.returncode is not None


async def _until_forwarded(machines: Machines, api: RestClient, namespace: str, name: str) -> None:
    """Wait until a pod is ready, and all its Services forward to it."""
    pods = await until(
        api, PODS, namespace, lambda now: all(map(is_ready, now.values())), name=name
    )
    for pod in pods.values():
        for service in (await api.list(SERVICES, namespace)).items:
            if service_selects(service["spec"].get("selector"), pod["metadata"].get("labels")):
                await until_served(api, machines, namespace, name_of(service))
