"""Collects the state of a failed test's cluster for the test report."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.client.status import fetch_status, machines_of
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import EVENTS, PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.faults import ProcessFault
from podwire.emulator.testing.waiting import containers_that_wait, is_ready

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ComponentStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.testing.cluster import Cluster

# A report is read by a person: the newest of each, and the rest by podwire and kubectl.
MAX_EVENTS: Final = 20
MAX_LOG_LINES: Final = 200
TIMEOUT_S: Final = 10.0


def describe(cluster: Cluster, *, logs: bool = False) -> dict[str, str]:
    """Return the non-empty sections by title.

    Never raises: the test's own failure must be shown.
    """
    try:
        found = asyncio.run(asyncio.wait_for(_describe(cluster.name), TIMEOUT_S))
    except (PodwireError, OSError, TimeoutError) as error:
        found = {"cluster unreachable": str(error) or type(error).__name__}
    if logs:
        found |= _logs(cluster.kubeconfig.parent / "logs")
    return {title: text for title, text in found.items() if text}


async def _describe(name: str) -> dict[str, str]:
    status = await fetch_status(name)
    faults = [
        f"{fault.machine}: {fault.kind}"
        if isinstance(fault, ProcessFault) and not fault.program
        else str(fault)
        for fault in injector_of(status).faults()
    ]
    drops = await asyncio.gather(*(_drops(node) for node in machines_of(status) if node["ready"]))
    async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
        pods = (await client.list(PODS)).items
        events = (await client.list(EVENTS)).items
    return {
        "pods that are not ready": "\n".join(_not_ready(pods)),
        "faults": "\n".join(faults),
        "dropped packets": "\n".join(line for lines in drops for line in lines),
        "recent events": "\n".join(_last(events)),
    }


def _not_ready(pods: Iterable[Object]) -> Iterable[str]:
    for pod in pods:
        if is_ready(pod):
            continue
        status = pod["status"]
        waiting = containers_that_wait(status)
        unmet = [each["message"] for each in status.get("conditions") or () if each.get("message")]
        yield f"{key_of(pod)}: {status.get('phase')}; {'; '.join(waiting or unmet)}"


def _last(events: list[Object]) -> list[str]:
    def when(event: Object) -> str:
        return str(event.get("lastTimestamp") or event.get("eventTime") or "")

    return [
        f"{when(event)[11:19]} {event.get('type', '')} {event.get('reason', '')} "
        f"{event['involvedObject'].get('kind')}/{event['involvedObject'].get('name')}: "
        f"{event.get('message', '')}"
        for event in sorted(events, key=when)[-MAX_EVENTS:]
    ]


async def _drops(node: ComponentStatus) -> list[str]:
    async with NodeClient(node["control"]) as client:
        answer = await client.status()
    found = [f"{node['name']}: {count} × {cause}" for cause, count in answer["drops"].items()]
    return found + [f"{node['name']}: {fault}" for fault in answer["faults"]]


def _logs(folder: Path) -> dict[str, str]:
    found = {}
    for path in sorted(folder.glob("*.log")):
        lines = path.read_text(errors="replace").splitlines()
        found[f"log of {path.stem}"] = "\n".join(lines[-MAX_LOG_LINES:])
    return found
