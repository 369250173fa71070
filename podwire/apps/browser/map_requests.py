"""Serves the map's routes of ``podwire ui`` over messages instead of HTTP.

Looking at the map must not change a run.  Its streams therefore run on the ``observer``'s loop.
Only the watch of the API's objects needs the simulated network, so that runs whether or not anyone
looks.  Actions and probes send packets or change the cluster, and are inputs.  So are the start
and the end of a capture, which disables the flow cache of a machine and so changes its packets.
"""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qs

from podwire.agents.apiserver.config import MAP_PATH
from podwire.agents.apiserver.dashboard.live_map import next_line
from podwire.apps.browser.core.input_log import Input, Kind
from podwire.cli.virtual_shell.commands import run_podwire
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.status import no_such_path
from podwire.map.objects import WatchedObjects
from podwire.map.source import FrameSource
from podwire.map.ui.actions import result_of
from podwire.map.ui.commands import action_arguments
from podwire.map.ui.routes import MapRoutes, status_error

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.diagnosis.trace_result import Traced
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.map.ui.commands import ProbeRequest
    from podwire.testing.backends.virtual import Simulated

    # Sends a message with a type and fields, for one request.
    Respond = Callable[..., None]

# Python is slow in a browser: the API server is checked less often, and so are failing flows.
API_CHECK_INTERVAL_S: Final = 3.2
MAP_SLOWDOWN: Final = 8
_INPUTS: Final = {"/podwire/actions": Kind.ACTION, "/podwire/probes": Kind.PROBE}


def input_of(request: dict[str, Any]) -> Input | None:
    """Return the input that a request stands for, unless it only reads."""
    path, _, query = request["path"].partition("?")
    if (request["method"], path) == ("GET", MAP_PATH) and "packets" in parse_qs(query):
        return Input(Kind.CAPTURE, query)
    kind = _INPUTS.get(path)
    return Input(kind, request.get("body") or "") if kind and request["method"] == "POST" else None


class MapRequests:
    """The map of a cluster in virtual time; ``clock`` returns its time in Unix seconds."""

    def __init__(self, machines: Simulated, api: RestClient, clock: Callable[[], float]) -> None:
        self._machines, self._api = machines, api
        self._name = name = machines.initial_status["name"]
        source = FrameSource(name, api, machines.status, machines.transport, clock, can_act=True)
        self._routes = MapRoutes(source, self._trace)
        self._objects = WatchedObjects(api, fixed_interval_s=API_CHECK_INTERVAL_S)
        self.live = source.live
        self.live.slowdown = MAP_SLOWDOWN
        self.live.shared_objects = self._objects

    async def run(self) -> None:
        """Watch the API's objects until cancelled; this belongs to the simulation."""
        await self._objects.run(self._machines.initial_status["network"])

    async def perform(self, entry: Input, respond: Respond | None) -> None:
        """Run an action or a probe in the simulation; in a replay, nobody needs the response."""
        work = self._act if entry.kind is Kind.ACTION else self._routes.probes.send
        try:
            status, document = (
                200,
                await self._routes.run(work, entry.text.encode(errors="replace")),
            )
        except PodwireError as error:
            failure = status_error(error)
            status, document = failure.code, failure.to_status()
        if respond is not None:
            _send_document(respond, status, document)
            respond("end")

    async def capture(self, entry: Input, respond: Respond | None) -> None:
        """Stream packets in the simulation until cancelled; a replay discards them."""
        request = {"method": "GET", "path": f"{MAP_PATH}?{entry.text}"}
        await self.serve(request, respond or (lambda *_, **__: None))

    async def serve(self, request: dict[str, Any], respond: Respond) -> None:
        """Send the ``response`` to a request that only reads, and its ``chunk``s."""
        path, _, query = request["path"].partition("?")
        try:
            if (request["method"], path) != ("GET", MAP_PATH):
                raise no_such_path()
            await self._stream(query, respond)
        except PodwireError as error:
            failure = status_error(error)
            _send_document(respond, failure.code, failure.to_status())

    async def _stream(self, query: str, respond: Respond) -> None:
        async def write(line: bytes) -> None:
            respond("chunk", data=line.decode())

        fields = parse_qs(query, keep_blank_values=True)
        fields.pop("timeoutSeconds", None)  # it ends the streams of lost HTTP clients
        async with contextlib.aclosing(self._routes.frames(fields)) as frames:
            first = await anext(frames)
            respond("response", status=200)
            respond("chunk", data=json.dumps(first) + "\n")
            with contextlib.suppress(PodwireError):
                while line := await next_line(frames, write):
                    await write(line)

    async def _act(self, body: bytes) -> dict[str, str]:
        arguments = action_arguments(body, self._name)
        done = await run_podwire(self._machines, arguments)
        return result_of(arguments, done.exit_code, done.stdout, done.stderr)

    async def _trace(self, probe: ProbeRequest) -> Traced:
        source, target, udp, namespace, version = probe
        return await self._machines.trace(self._api, namespace, source, target, udp, False, version)


def _send_document(respond: Respond, status: int, document: object) -> None:
    respond("response", status=status)
    respond("chunk", data=json.dumps(document))
