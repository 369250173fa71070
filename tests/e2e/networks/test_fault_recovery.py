"""Each pod network, run as processes, shows the symptom of each kind of fault and then recovers.

Incidents need particular traffic; tests/sim/cluster/test_incidents.py covers them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

from tests.support.cluster.diagnosis import set_scene

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.e2e

NETWORKS: Final = ("flannel", "calico", "gossip", "weave")
DEADLINE_S: Final = 90
DELAY_S: Final = 0.3


async def response_time(cluster: Cluster, limit_s: int) -> float | None:
    """Request the Service ``web`` from the pod ``client``; return None if that fails."""
    address = (await cluster.get("service/web"))["spec"]["clusterIP"]
    options = ("-sf", "-m", str(limit_s), "-o", "/dev/null", "-w", "%{time_total}")
    done = await cluster.exec("client", "curl", *options, f"http://{address}")
    return None if done.exit_code else float(done.stdout)


async def wait_for_service(cluster: Cluster) -> None:
    await cluster.until(
        lambda: response_time(cluster, 2), lambda took: took is not None, timeout=DEADLINE_S
    )


async def reset_a_connection(cluster: Cluster) -> None:
    async with cluster.session(pod="client") as http:
        address = (await cluster.get("pod/w1"))["status"]["podIP"]
        async with http.get(f"http://{address}") as response:
            await response.read()
        # The session keeps its connection open.
        assert await cluster.reset("client", "w1") == 1
        assert await cluster.reset("client", "w1", may_miss=True) == 0


@pytest.mark.parametrize(
    "network",
    [
        pytest.param(name, marks=pytest.mark.podwire(network=name, nodes=2, dns=False))
        for name in NETWORKS
    ],
)
async def test_a_service_recovers_from_each_fault(network: str, podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await wait_for_service(cluster)
    await reset_a_connection(cluster)

    delays = {
        "impair": lambda: cluster.impair("node-0", "node-1", delay=DELAY_S),
        "slow": lambda: cluster.slow("w1", delay=DELAY_S),
    }
    for kind, fault in delays.items():
        async with fault():
            assert (await response_time(cluster, DEADLINE_S) or 0) >= DELAY_S, (network, kind)
        await wait_for_service(cluster)

    for outage in (cluster.cut, cluster.hang, cluster.crash, cluster.poweroff):
        async with outage("node-1"):
            assert await response_time(cluster, 1) is None, (network, outage.__name__)
        await wait_for_service(cluster)
