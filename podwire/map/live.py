"""The live map: one poller while there are viewers, and a stream of frames for each of them.

The poller only replaces the newest observation and wakes the viewers.  Each viewer then builds its
own frame from that, whenever it is ready for one, so a slow viewer delays nothing and has no queue.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import time
from typing import TYPE_CHECKING, Final

from podwire import features
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.transport import UNIX_SOCKETS

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Generator

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.map import poller as polling
    from podwire.map.core import events
    from podwire.map.core import frame as framing
    from podwire.map.core.actions import Json
    from podwire.map.core.frame import Observation, Overlay
    from podwire.map.core.snapshot import Snapshot, View
    from podwire.map.objects import WatchedObjects
else:
    events = features.deferred("map.core.events")
    framing = features.deferred("map.core.frame")
    polling = features.deferred("map.poller")

# A page closes its stream and opens another to change its view; the poller outlasts that.
LINGER_S: Final = 1.0


class LiveMap:
    """The map of one cluster.  Without viewers it has no task and no connection."""

    def __init__(
        self,
        api: RestClient,
        status: Callable[[], Awaitable[ClusterStatus]],
        transport: Connector = UNIX_SOCKETS,
        *,
        can_act: bool = False,
        clock: Callable[[], float] = time.time,
    ) -> None:
        """Prepare the map; ``clock`` returns the cluster's time in Unix seconds.

        ``can_act`` tells the page whether its server can run the actions that the map offers.
        """
        self._api = api
        self._status = status
        self._transport = transport
        self._can_act = can_act
        self._clock = clock
        # The selected key of each viewer, by the event that wakes it.
        self._viewers: dict[asyncio.Event, str] = {}
        self._task: asyncio.Task[None] | None = None
        self._poller: polling.Poller | None = None
        self._newest: Observation | None = None
        self._last_viewer_left_at = 0.0
        # For a browser, where work is expensive: flows are followed this many times less often.
        # Set it before the first viewer.
        self.slowdown = 1
        # A watch of the API's objects that the owner runs, also while there are no viewers.
        self.shared_objects: WatchedObjects | None = None
        self._min_interval_s = 0.0
        # How often ``fast_forward`` has ended.
        self._jumps = 0

    @functools.cached_property
    def _events(self) -> events.EventLog:
        return events.EventLog()

    async def frames(self, view: View, overlay: Overlay | None = None) -> AsyncGenerator[Json]:
        """Yield a frame immediately, and then whenever it changes; a slow reader skips frames.

        Raises ``PodwireError`` if the cluster's status is unavailable at the start.
        """
        loop = asyncio.get_running_loop()
        last_sent = None
        async with contextlib.aclosing(self._observations(view.selected)) as observations:
            async for observation in observations:
                started = loop.time()
                frame = framing.frame_of(observation, view, overlay)
                await asyncio.sleep(0)  # the loop's time may be cached
                if self._poller is not None:
                    self._poller.add_cost(loop.time() - started)
                # After a jump, the page needs the new time even if nothing else has changed.
                if (frame, self._jumps) != last_sent:
                    last_sent = frame, self._jumps
                    yield {**frame, "can_act": self._can_act, "now": self._clock()}

    async def snapshot(self) -> Snapshot:
        """Return the cluster's state, from enough polls to include lasting findings."""
        is_running = self._newest is not None
        async with contextlib.aclosing(self._observations(selected="")) as observations:
            if not is_running:
                # The first poll cannot confirm a finding that may be transient.
                await anext(observations)
                self.refresh()
            return (await anext(observations)).snapshot

    def newest_evidence(self) -> Evidence | None:
        """Return the result of the last poll, without causing one; None without viewers."""
        return None if self._newest is None else self._newest.snapshot.evidence

    def refresh(self) -> None:
        """Poll without waiting for a report, for example after an action."""
        if self._poller is not None:
            self._poller.refresh()

    @contextlib.contextmanager
    def fast_forward(self, interval_s: float) -> Generator[None]:
        """Poll rarely while virtual time races; then send a frame with the new time."""
        self._min_interval_s += interval_s
        try:
            yield
        finally:
            self._min_interval_s -= interval_s
            self._jumps += 1
            self.refresh()

    async def aclose(self) -> None:
        """Stop polling; the streams of the remaining viewers end."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    async def _observations(self, selected: str) -> AsyncGenerator[Observation]:
        """Register a viewer, and yield the newest observation whenever there is one."""
        features.load("map")  # or the poller would take the imports for the cost of a frame
        woken = asyncio.Event()
        self._viewers[woken] = selected
        if self._task is None:
            self._task = asyncio.create_task(self._poll(), name="map.poll")
            self._task.add_done_callback(self._poller_stopped)
        task = self._task
        try:
            while not task.done():
                woken.clear()
                if self._newest is not None:
                    yield self._newest
                await woken.wait()
            if not task.cancelled():
                task.result()  # raises the poller's error
        finally:
            del self._viewers[woken]
            self._last_viewer_left_at = asyncio.get_running_loop().time()

    def _poller_stopped(self, task: asyncio.Task[None]) -> None:
        if self._task is task:
            self._forget_poller()
            self._wake_viewers()

    def _forget_poller(self) -> None:
        self._task = None
        self._poller = None
        self._newest = None
        self._events.pause()

    def _wake_viewers(self) -> None:
        for woken in self._viewers:
            woken.set()

    async def _poll(self) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                self._poller = polling.Poller(
                    api=self._api,
                    status=self._status,
                    transport=self._transport,
                    group=group,
                    events=self._events,
                    clock=self._clock,
                    slowdown=self.slowdown,
                    shared_objects=self.shared_objects,
                )
                await self._poll_for_viewers(self._poller)
                # A viewer that arrives from now on starts another task.
                task = self._task
                self._forget_poller()
                # The poller's tasks never return, so cancel this task to end its group.
                if task is not None:
                    task.cancel()
                await asyncio.sleep(0)
        except* PodwireError as errors:
            raise errors.exceptions[0] from None

    async def _poll_for_viewers(self, poller: polling.Poller) -> None:
        loop = asyncio.get_running_loop()
        while self._viewers or loop.time() < self._last_viewer_left_at + LINGER_S:
            if observation := await poller.step(any(self._viewers.values())):
                self._newest = observation
                self._wake_viewers()
            await poller.pause(self._min_interval_s)
