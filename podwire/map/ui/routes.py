"""The map's frames, probes and actions, for any transport and wherever the cluster runs."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire import features
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.map.source import view_of
from podwire.map.ui.probes import Probes

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping, Sequence

    from podwire.map.core.probe import overlay as overlays
    from podwire.map.source import FrameSource
    from podwire.map.ui.probes import Tracer
else:
    overlays = features.deferred("map.core.probe.overlay")

# Actions and probes in progress.
MAX_JOBS: Final = 8


class MapRoutes:
    """Serves the map's requests; the owner cancels the remaining ``jobs`` at the end."""

    def __init__(self, source: FrameSource, tracer: Tracer) -> None:
        self._source = source
        self.probes = Probes(source.cluster, tracer)
        self.jobs: set[asyncio.Task[Any]] = set()

    async def run(
        self, work: Callable[[bytes], Coroutine[Any, Any, object]], body: bytes
    ) -> object:
        """Run an action or a probe to its end, even if the page is closed."""
        if len(self.jobs) >= MAX_JOBS:
            raise too_many(f"{MAX_JOBS} actions and probes are in progress; try again later")
        job = asyncio.create_task(work(body), name="ui.job")
        self.jobs.add(job)
        job.add_done_callback(self.jobs.discard)
        job.add_done_callback(lambda _: self._source.live.refresh())
        return await shielded(job)

    def frames(self, query: Mapping[str, Sequence[str]]) -> AsyncGenerator[dict[str, Any]]:
        """Return the frames that a URL's query selects, with the path of its probe."""
        if "protocol" in query or "packets" in query:
            return self._source.frames(query)
        view = view_of(query)
        (probe,), (step,) = (query.get(name, ("",)) for name in ("probe", "step"))
        if step and not (probe and step.isascii() and step.isdigit()):
            raise UsageError(f"step: expected the number of a probe's step, got {step!r}")
        if not probe:
            return self._source.live.frames(view)
        path = self.probes.find(probe)
        overlay = overlays.overlay_of(path, int(step) if step else None)
        view = replace(view, pinned=path.pinned, version=path.version)
        return self._source.live.frames(view, overlay)


def too_many(text: str) -> StatusError:
    """Return the error for a request beyond a limit."""
    return StatusError(429, "TooManyRequests", text)


def status_error(error: PodwireError) -> StatusError:
    """Return the error with which a request fails."""
    if isinstance(error, StatusError):
        return error
    if isinstance(error, UsageError):
        return bad_request(str(error))
    return StatusError(409, "Conflict", str(error))
