"""``podwire.run``: run a program and its clusters on one event loop, in real or virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Literal

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.private_loop import run_on_private_loop
from podwire.testing.real_date_check import watch_date_today
from podwire.testing.simulation.simulation import Simulation

if TYPE_CHECKING:
    import datetime
    from collections.abc import Callable, Coroutine


def run[T](
    main: Callable[[], Coroutine[Any, Any, T]],
    *,
    time: Literal["real", "virtual"] = "real",
    seed: int = 0,
    start_date: datetime.date | str | None = None,
) -> T:
    """Run the coroutine ``main()`` to completion and return its result, like ``asyncio.run``.

    ``main`` is an ``async def`` function without arguments; its exceptions propagate to the caller.
    With ``time="virtual"``, the clock jumps to the next scheduled event instead of waiting;
    ``Cluster(time="virtual")`` requires this mode.  ``time``, ``datetime``, ``random``, ``uuid4``
    and threads then follow the simulation, so the same ``seed`` reproduces the same run.  The seed
    has no effect in real time.  ``start_date`` is the date at which virtual time starts, instead of
    2026-01-01: a ``date``, a ``datetime`` or an ISO 8601 string, in UTC unless it has a time zone.

    Raises ``RuntimeError`` in a running event loop, as in a notebook; use ``asyncio.to_thread``.
    """
    _check_no_running_loop()
    if time == "real":
        if start_date is not None:
            raise UsageError('start_date needs time="virtual"')
        return run_on_private_loop(main())
    if time != "virtual":
        raise UsageError(f"time: expected 'real' or 'virtual', got {time!r}")

    async def call() -> T:
        return await main()

    watch_date_today()
    with Simulation(seed, start_date) as simulation:
        simulation.decide_ties()
        return simulation.run(call())


def _check_no_running_loop() -> None:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise RuntimeError(
        "podwire.run() cannot be called from a running event loop, such as a notebook's. In real "
        "time, use 'await main()'; for virtual time, use "
        "'await asyncio.to_thread(podwire.run, main, time=\"virtual\")'"
    )
