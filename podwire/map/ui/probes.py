"""Runs the page's probes, and keeps the latest results for the map."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, Final

from podwire import features
from podwire.cluster.client.faults import injector_of
from podwire.cluster.client.status import fetch_status
from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.map.ui.commands import command_line, probe_request

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.diagnosis.trace_result import Traced
    from podwire.map.core.probe.legs import ProbePath
    from podwire.map.source import MapSource
    from podwire.map.ui.commands import ProbeRequest

    Tracer = Callable[[ProbeRequest], Awaitable[Traced]]
    from podwire.diagnosis import tracer as tracing
    from podwire.map.core.probe import legs
    from podwire.map.core.probe import report as reports
else:
    tracing = features.deferred("diagnosis.tracer")
    legs = features.deferred("map.core.probe.legs")
    reports = features.deferred("map.core.probe.report")

MAX_KEPT: Final = 16


async def trace_in(source: MapSource, wanted: ProbeRequest) -> Traced:
    """Run a trace in a cluster of processes."""
    status = await fetch_status(source.cluster)
    return await tracing.trace(
        await source.api(status),
        status,
        injector_of(status),
        wanted.source,
        wanted.target,
        namespace=wanted.namespace,
        udp=wanted.udp,
        version=wanted.version,
    )


class Probes:
    """The paths of the last ``MAX_KEPT`` probes of a cluster."""

    def __init__(self, cluster: str, tracer: Tracer) -> None:
        self._cluster, self._tracer = cluster, tracer
        self._kept: dict[str, ProbePath] = {}

    async def send(self, body: bytes) -> dict[str, Any]:
        """Run a trace; return its ID, its command and its result, or raise the command's error."""
        wanted, cluster = probe_request(body), self._cluster
        with suggesting_for(cluster):
            traced = await self._tracer(wanted)
        # Random, so that a URL from an earlier run does not select another probe.
        name = os.urandom(4).hex()
        self._kept[name] = legs.path_of(traced)
        if len(self._kept) > MAX_KEPT:
            del self._kept[next(iter(self._kept))]
        command = command_line(wanted.arguments(cluster))
        return {
            "id": name,
            "command": command,
            "trace": traced.to_json(),
            "report": reports.report_of(traced),
        }

    def find(self, name: str) -> ProbePath:
        """Return the path of a probe; raises StatusError 404."""
        if name not in self._kept:
            text = f"probe {name!r} not found: only the last {MAX_KEPT} are kept; send it again"
            raise StatusError(404, "NotFound", text)
        return self._kept[name]
