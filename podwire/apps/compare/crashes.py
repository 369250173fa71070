"""Fails a run if a component has an unhandled exception, which invalidates the results."""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.log_lines import LogLines
from podwire.emulator.base.error_location import describe_exception
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    import logging
    from collections.abc import AsyncIterator, Callable, Iterator

    from podwire.emulator.net.sim.world import World

_RESTART: Final = re.compile(r"\S+ failed, and restarts in .*")


@contextlib.contextmanager
def failing_on_logged_crash(cluster: str) -> Iterator[None]:
    """Raise PodwireError after the block if a daemon of a cluster of processes has restarted."""

    def check() -> None:
        for line in LogLines(ClusterDirectory(cluster).path / "logs").read():
            if found := _RESTART.search(line):
                raise PodwireError(printable(found[0]))

    try:
        yield
    except Exception:
        check()
        raise
    check()


@contextlib.asynccontextmanager
async def failing_on_crash(
    world: World, on_log: Callable[[str, str], None] | None
) -> AsyncIterator[None]:
    """Cancel the block and raise PodwireError when a simulated component has an exception."""
    first = ""
    limit = asyncio.timeout(None)

    def fail(what: str, error: BaseException | None) -> None:
        nonlocal first
        if error is not None and not first:
            first = printable(f"{what}: {describe_exception(error)}")
            limit.reschedule(-math.inf)

    def on_exception(_: object, context: dict[str, Any]) -> None:
        fail(context["message"], context.get("exception"))

    def on_record(record: logging.LogRecord) -> None:
        if record.exc_info:
            fail(f"{record.name} failed", record.exc_info[1])
        if on_log is not None:
            on_log(record.name, record.getMessage())

    previous = world.loop.get_exception_handler()
    world.loop.set_exception_handler(on_exception)
    world.on_log = on_record
    try:
        async with limit:
            yield
    except Exception:
        # The crash explains more than the error that follows it.
        if not first:
            raise
    finally:
        world.loop.set_exception_handler(previous)
        world.on_log = None
    if first:
        raise PodwireError(first)
