"""Runs the page's probes, and keeps the latest results for the map."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.client.status import fetch_status
from podwire.emulator.diagnosis.tracer import trace
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.map.core.probe.legs import path_of
from podwire.emulator.map.core.probe.report import report_of
from podwire.emulator.ui.commands import command_line, probe_request

if TYPE_CHECKING:
    from podwire.emulator.map.core.probe.legs import ProbePath
    from podwire.emulator.map.source import MapSource

MAX_KEPT: Final = 16


class Probes:
    """The paths of the last ``MAX_KEPT`` probes of a cluster."""

    def __init__(self, source: MapSource) -> None:
        self._source = source
        self._kept: dict[str, ProbePath] = {}

    async def send(self, body: bytes) -> dict[str, Any]:
        """Run a trace; return its ID, its command and its result, or raise the command's error."""
        wanted, cluster = probe_request(body), self._source.cluster
        status = await fetch_status(cluster)
        with suggesting_for(status["name"]):
            traced = await trace(
                await self._source.api(status),
                status,
                injector_of(status),
                wanted.source,
                wanted.target,
                namespace=wanted.namespace,
                udp=wanted.udp,
                version=wanted.version,
            )
        # Random, so that a URL from an earlier run does not select another probe.
        name = secrets.token_hex(4)
        self._kept[name] = path_of(traced)
        if len(self._kept) > MAX_KEPT:
            del self._kept[next(iter(self._kept))]
        command = command_line(wanted.arguments(cluster))
        return {
            "id": name,
            "command": command,
            "trace": traced.to_json(),
            "report": report_of(traced),
        }

    def find(self, name: str) -> ProbePath:
        """Return the path of a probe; raises StatusError 404."""
        if name not in self._kept:
            text = f"probe {name!r} not found: only the last {MAX_KEPT} are kept; send it again"
            raise StatusError(404, "NotFound", text)
        return self._kept[name]
