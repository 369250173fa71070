"""A crashed node gives its pods their old addresses, and they are reachable immediately."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

# Far below the half minute for which neighbours keep a MAC address.
REACHED_WITHIN_S = 3.0


@pytest.mark.parametrize("network", ["flannel", "gossip", "weave"])
@pytest.mark.slow
def test_pods_are_reachable_at_their_old_addresses(network: str, tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        spec = load_spec(f"network: {{type: {network}}}")
        one, two = await start_nodes(world, spec.network, tmp_path, count=2, etcd=True)
        asking = await one.add_pod()
        before = [await two.add_pod() for _ in range(3)]

        async def reach_all() -> None:
            """Talk to every pod on the other node."""
            deadline = world.loop.time() + REACHED_WITHIN_S
            for pod in before:
                while (answer := await asking.network.ping(pod.ip)) is None or not answer.ok:
                    assert world.loop.time() < deadline, f"{pod.ip} is silent"

        await world.until(lambda: world.loop.time() > 20)  # all routes are there
        await reach_all()
        await two.crash()
        two.start()
        await world.until(lambda: two.is_ready, within_s=20)
        await two.network.plugin.collect([])
        # The kubelet may start them in another order.
        after = [await two.recover_pod(pod) for pod in reversed(before)]
        assert [pod.ip for pod in reversed(after)] == [pod.ip for pod in before]
        await reach_all()

    simulate(scenario)
