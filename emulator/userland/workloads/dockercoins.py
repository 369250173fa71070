"""Shared by the DockerCoins images: their tags, and the naming of a new one."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Coroutine

    from podwire.emulator.userland.workloads.context import ContainerContext

# Those that the lessons roll out; others do not exist, so that a rollout can be seen to hang.
TAGS: Final = ("1.0", "1.1", "latest", "v0.1", "v0.2")
FAST_TAGS: Final = ("1.1", "v0.2")
# What each program waits for each request or unit of work; it makes the bottleneck of the lesson.
WORK_S: Final = 0.1


def names_of(part: str) -> tuple[str, ...]:
    """The names of the image of a part: ``rng``."""
    return (f"training/dockercoins-{part}", f"dockercoins/{part}")


def wants_debug(ctx: ContainerContext) -> bool:
    """True if the variable DEBUG asks for more log lines."""
    return ctx.env.get("DEBUG", "").lower().startswith("y")


async def until_stopped(ctx: ContainerContext, work: Coroutine[None, None, None]) -> None:
    """Run endless work until SIGTERM."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(work)
        await ctx.stop.wait()
        task.cancel()
