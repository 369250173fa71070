"""Gives aiohttp the time of the running loop where it would read the host's clocks.

It closes a pooled connection after some idle seconds, so the next request would depend on how long
the user has thought, which a replay skips.
"""

from __future__ import annotations

import asyncio
import time
from typing import Any

from aiohttp import connector, helpers

from podwire.emulator.net.sim.world import EPOCH_S


def _loop_time() -> float:
    loop = asyncio._get_running_loop()
    return 0.0 if loop is None else loop.time()


class _Time:
    """The module ``time``, for the Date header."""

    def time(self) -> float:
        return EPOCH_S + _loop_time()

    def __getattr__(self, name: str) -> Any:
        return getattr(time, name)


def install() -> None:
    """Change aiohttp, in an interpreter that runs nothing but sessions."""
    vars(connector)["monotonic"] = _loop_time
    vars(helpers)["time"] = _Time()
