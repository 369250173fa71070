"""The hub component, which runs on each machine of a cluster with ``--listen``.

Each half serves one server to the machine's nodes, and is imported after the fork.
"""

from __future__ import annotations

import asyncio
import dataclasses
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv

    # Runs until cancelled, and calls ``env.ready`` when it listens, even if its server is down.
    Half = Callable[[ClusterPlan, RoleEnv], Coroutine[None, None, None]]


def _halves() -> dict[str, Half]:
    from podwire.cluster.multihost.hub.api import daemon as api
    from podwire.cluster.multihost.hub.etcd import server as etcd

    return {"api": api.run, "etcd": etcd.run}


async def run(plan: ClusterPlan, env: RoleEnv) -> None:
    """Run until cancelled; the hub is ready when all its halves listen."""
    halves = _halves()
    waiting = set(halves)

    def env_of(name: str) -> RoleEnv:
        def ready(_: str) -> None:
            waiting.remove(name)
            if not waiting:
                env.ready("hub")

        return dataclasses.replace(env.child(name), on_ready=ready)

    async with asyncio.TaskGroup() as group:
        for name, half in halves.items():
            group.create_task(half(plan, env_of(name)), name=f"hub.{name}")
