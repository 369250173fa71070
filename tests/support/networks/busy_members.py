"""Gossip members whose processes share the CPUs of one host, in virtual time."""

from __future__ import annotations

import random
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from tests.support.networks.gossip_members import FIRST_IP, GossipWorld, Host

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.exchange import Exchange
    from podwire.agents.gossip.core.serf.member import SerfMember

PROCESSORS: Final = 2
# How long a process computes before another one gets its turn, as with Linux' scheduler.
SLICE_S: Final = 0.003
# What a node computes to take in a packet or a timer, and for its part of a TCP connection.
PACKET_S: Final = 0.0004
STREAM_S: Final = 0.002


class BusyWorld(GossipWorld):
    """``work_s`` is each process's CPU time at startup, in addition to the member's work.

    A process runs for ``slice_s``, then a random other one is scheduled.
    """

    def __init__(
        self, count: int, *, work_s: float, slice_s: float = SLICE_S, seed: int = 0, **more: Any
    ) -> None:
        # By host: what waits to be done, and how long each takes.
        self._tasks: dict[int, deque[tuple[float, Callable[[], None]]]] = {}
        self._work_s = dict.fromkeys(range(count), work_s)
        # Hosts that have something to do.
        self._queue: list[int] = []
        self._chance = random.Random(seed)
        self._free = PROCESSORS
        self._slice_s = slice_s
        # What all processes have computed for their members.
        self.computed_s = 0.0
        super().__init__(count, seed=seed, planned=lambda number: FIRST_IP + number, **more)

    def _do(self, number: int, seconds: float, act: Callable[[], None]) -> None:
        if number not in self._tasks:
            self._tasks[number] = deque()
            self._queue.append(number)
        self._tasks[number].append((seconds, act))
        self._schedule()

    def _schedule(self) -> None:
        while self._free and self._queue:
            self._free -= 1
            # Some wait much longer than others, as with processes of low priority.
            number = self._queue.pop(int(self._chance.random() * len(self._queue)))
            tasks, used, acts = self._tasks[number], 0.0, []
            while tasks and used < self._slice_s:
                seconds, act = tasks.popleft()
                used += seconds
                acts.append(act)
            if self._work_s[number] > 0:
                self._work_s[number] -= self._slice_s
                used += self._slice_s
            self._later(used, lambda number=number, acts=acts: self._end_slice(number, acts))

    def _end_slice(self, number: int, acts: list[Callable[[], None]]) -> None:
        self._free += 1
        if self._tasks[number] or self._work_s[number] > 0:
            self._queue.append(number)
        else:
            del self._tasks[number]
        for act in acts:
            act()
        self._schedule()

    def _compute(self, host: Host, seconds: float, act: Callable[[], None]) -> None:
        self.computed_s += seconds
        self._do(host.number, seconds, act)

    def _wake(self, host: Host, member: SerfMember, at: float) -> None:
        if host.wakes_at == at:
            wake = super()._wake
            self._compute(host, PACKET_S, lambda: wake(host, member, at))

    def _arrive(self, source: Host, host: Host, data: bytes) -> None:
        arrive = super()._arrive
        self._compute(host, PACKET_S, lambda: arrive(source, host, data))

    def _carry(self, host: Host, here: Exchange, other: Host, there: Exchange) -> None:
        carry = super()._carry
        self._compute(other, STREAM_S, lambda: carry(host, here, other, there))
