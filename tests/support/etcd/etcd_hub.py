"""The hub's etcd proxy in this event loop."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from typing import TYPE_CHECKING

from podwire.cluster.multihost.hub.etcd.server import EtcdProxy
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess
from tests.support.etcd.etcd_servers import free_port, role_env

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


@contextlib.asynccontextmanager
async def etcd_hub(*endpoints: str, access: EtcdAccess = NO_ACCESS) -> AsyncIterator[str]:
    """Run a proxy for the endpoints, and yield its own."""
    port, ready = free_port(), asyncio.Event()
    env = dataclasses.replace(role_env(), on_ready=lambda _: ready.set())
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        task = group.create_task(EtcdProxy([("127.0.0.1", port)], endpoints, env, access).run())
        await ready.wait()
        yield f"127.0.0.1:{port}"
        task.cancel()
