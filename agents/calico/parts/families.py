"""Runs one instance of a daemon for each IP version, as one unit."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Coroutine

    from podwire.emulator.host.role import RoleEnv


async def run_each(
    versions: Collection[int],
    env: RoleEnv,
    run: Callable[[int, RoleEnv], Coroutine[Any, Any, None]],
) -> None:
    """Run until cancelled; ``env`` is ready when all instances are, and one failure stops all."""
    if len(versions) == 1:
        await run(next(iter(versions)), env)
        return
    waiting = set(versions)

    def env_of(version: int) -> RoleEnv:
        def ready(info: str) -> None:
            waiting.discard(version)
            if not waiting:
                env.on_ready(info)

        return dataclasses.replace(env, on_ready=ready)

    async with asyncio.TaskGroup() as group:
        for version in versions:
            group.create_task(run(version, env_of(version)), name=f"calico.ipv{version}")
