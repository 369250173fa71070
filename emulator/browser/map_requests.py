"""Serves the map's routes of ``podwire ui`` over messages instead of HTTP."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs

from podwire.agents.apiserver.config import MAP_PATH
from podwire.agents.apiserver.dashboard.live_map import next_line
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.browser.commands import run_podwire
from podwire.emulator.kube.apimachinery.status import no_such_path
from podwire.emulator.map.core.pace import Rationing
from podwire.emulator.map.source import FrameSource
from podwire.emulator.ui.actions import result_of
from podwire.emulator.ui.commands import action_arguments
from podwire.emulator.ui.routes import MapRoutes, status_error

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.diagnosis.trace_result import Traced
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.testing.backends.virtual import Simulated
    from podwire.emulator.ui.commands import ProbeRequest


class MapRequests:
    """The map of a cluster in virtual time; ``clock`` returns its time in Unix seconds."""

    def __init__(self, machines: Simulated, api: RestClient, clock: Callable[[], float]) -> None:
        self._machines, self._api = machines, api
        self._name = name = machines.initial_status["name"]
        source = FrameSource(name, api, machines.status, machines.transport, clock, can_act=True)
        self._routes = MapRoutes(source, self._trace)
        self.live = source.live
        self.live.rationing = Rationing()

    async def serve(self, request: dict[str, Any], send: Callable[..., None]) -> None:
        """Send the ``response`` and its ``chunk``s."""
        path, _, query = request["path"].partition("?")
        body = (request.get("body") or "").encode(errors="replace")
        try:
            match request["method"], path:
                case "GET", _ if path == MAP_PATH:
                    return await self._stream(query, send)
                case "POST", "/podwire/actions":
                    status, document = 200, await self._routes.run(self._act, body)
                case "POST", "/podwire/probes":
                    status, document = 200, await self._routes.run(self._routes.probes.send, body)
                case _:
                    raise no_such_path()
        except PodwireError as error:
            failure = status_error(error)
            status, document = failure.code, failure.to_status()
        send("response", status=status)
        return send("chunk", data=json.dumps(document))

    async def _stream(self, query: str, send: Callable[..., None]) -> None:
        async def write(line: bytes) -> None:
            send("chunk", data=line.decode())

        fields = parse_qs(query, keep_blank_values=True)
        fields.pop("timeoutSeconds", None)  # it ends the streams of lost HTTP clients
        async with contextlib.aclosing(self._routes.frames(fields)) as frames:
            first = await anext(frames)
            send("response", status=200)
            send("chunk", data=json.dumps(first) + "\n")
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
