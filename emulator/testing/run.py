"""``podwire.run``: run a program and its clusters on one event loop, in real or virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from podwire.emulator.base.errors import UsageError
from podwire.emulator.testing.simulation.simulation import Simulation

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

T = TypeVar("T")


def run(
    main: Callable[[], Coroutine[Any, Any, T]],
    *,
    time: Literal["real", "virtual"] = "real",
    seed: int = 0,
) -> T:
    """Run the coroutine ``main()`` to completion and return its result, like ``asyncio.run``.

    ``main`` is an ``async def`` function without arguments; its exceptions propagate to the caller.
    With ``time="virtual"``, the clock jumps to the next scheduled event instead of waiting;
    ``Cluster(time="virtual")`` requires this mode.  ``time``, ``datetime``, ``random``, ``uuid4``
    and threads then follow the simulation, so the same ``seed`` reproduces the same run.  The seed
    has no effect in real time.
    """
    if time == "real":
        return asyncio.run(main())
    if time != "virtual":
        raise UsageError(f"time: expected 'real' or 'virtual', got {time!r}")

    async def call() -> T:
        return await main()

    with Simulation(seed) as simulation:
        simulation.decide_ties()
        return simulation.run(call())
