"""How long ``podwire up`` waits for an external etcd."""

from __future__ import annotations

import asyncio

import pytest

from podwire.cluster.launch import _check_etcd
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.sim.world import World, simulate
from podwire.etcd.core.access import NO_ACCESS
from tests.support.etcd.simulated_etcd import serve_etcd


def check_etcd_that_responds_after(delay_s: float) -> None:
    async def late_etcd() -> None:
        await asyncio.sleep(delay_s)
        await serve_etcd()

    async def check() -> UsageError | None:
        try:
            await _check_etcd(("etcd:2379",), NO_ACCESS)
        except UsageError as error:
            return error
        return None

    async def main(world: World) -> None:
        world.host("etcd", "10.0.0.1").spawn(late_etcd(), name="etcd")
        if error := await world.host("user", "10.0.0.2").spawn(check(), name="check"):
            raise error

    simulate(main)


def test_a_slow_etcd_has_ten_seconds() -> None:
    check_etcd_that_responds_after(5)
    with pytest.raises(UsageError, match=r"cannot be used: .*no response within 10 s"):
        check_etcd_that_responds_after(11)
