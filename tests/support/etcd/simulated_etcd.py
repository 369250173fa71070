"""etcd as a program of a simulated host."""

from __future__ import annotations

import asyncio
import random

from podwire.emulator.base.clock import loop_clock
from podwire.emulator.host.role import RoleEnv
from podwire.etcd.server import EtcdConfig, run_etcd


async def serve_etcd() -> None:
    """Serve from memory at port 2379 of all addresses, until cancelled."""
    loop = asyncio.get_running_loop()
    config = EtcdConfig(
        listen_host="0.0.0.0", durability="memory", bcrypt_cost=4, progress_interval_s=600
    )
    await run_etcd(config, RoleEnv(loop_clock(loop, 0.0), random.Random(1)))
