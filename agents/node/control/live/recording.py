"""Records the changes of a node's routing state while a test is inside ``Node.events``."""

from __future__ import annotations

import asyncio
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node.control.state.routing import routing_state
from podwire.agents.node.core.routing_events import events_between
from podwire.agents.pod_network.protocol import ProtocolReport
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.control.routing_state import NodeEvent

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

    from podwire.agents.node.services import Services
    from podwire.emulator.net.stack.kernel import Kernel

# Only a change that comes with no message and no change of the kernel waits this long.
INTERVAL_S: Final = 0.2
# Of one recording, which the test keeps in memory: about 50 MB.
MAX_EVENTS: Final = 100_000
# Of one message, so that it stays far below the control channel's limit.
MAX_BATCH: Final = 500


class Recording(ProtocolReport):
    """A viewer that compares the node's state at each message, so that it sees brief states."""

    def __init__(self, kernel: Kernel, services: Services, clock: Callable[[], float]) -> None:
        """``clock`` returns the Unix time."""
        super().__init__(services.config.name, clock(), ignored=())
        self._kernel, self._services, self._clock = kernel, services, clock
        self._state = routing_state(kernel.root, services)
        self._pending: list[NodeEvent] = []
        self._count = 0
        self._woken = asyncio.Event()

    async def until_fed(self, feed: asyncio.Queue[Any]) -> AsyncGenerator[list[Any]]:
        """Yield an empty batch, and then all events up to the moment when ``feed`` gets an item."""
        ending = asyncio.create_task(feed.get(), name="recording.ending")
        ending.add_done_callback(lambda _: self._woken.set())
        self.cleanup.callback(ending.cancel)
        self.listen(self._kernel.watchers, self._woken.set)
        self.compare()
        yield []
        is_last = False
        while not is_last:
            await wait_for_event(self._woken, INTERVAL_S)
            is_last = ending.done()
            self.compare()
            self._woken.clear()
            events, self._pending = self._pending, []
            for start in range(0, len(events), MAX_BATCH):
                yield [asdict(each) for each in events[start : start + MAX_BATCH]]
            if self._count > MAX_EVENTS:
                raise PodwireError(f"there were more than {MAX_EVENTS}; use a shorter block")

    def compare(self) -> None:
        """Record what has changed since the last call."""
        super().compare()
        old, self._state = self._state, routing_state(self._kernel.root, self._services)
        for event in events_between(old, self._state, self._clock()):
            self._record(event)

    def message(self, kind: str, peer: str, label: str, text: str = "", tone: str = "") -> None:
        """Record the effects of a message; the message itself is for a capture."""
        if kind == "received":
            self.learn_from(peer)
        else:
            self.compare()
            self.add(kind, peer, label=label, text=text)

    def add(self, kind: str, peer: str = "", **fields: object) -> None:
        """Record the daemon's notes; the state covers the map's other events."""
        if kind == "note" and not fields.get("routine"):
            label, text = str(fields.get("label", "")), str(fields.get("text", ""))
            self._record(NodeEvent(self._clock(), "note", label, peer or None, text=text))

    def _record(self, event: NodeEvent) -> None:
        self._count += 1
        if self._count <= MAX_EVENTS:
            self._pending.append(event)
        self._woken.set()
