"""Faults of a node's daemons in a cluster of processes; tests/sim covers every network."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import PodwireError
from tests.support.cluster.daemon_faults import fail_every_daemon, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.e2e


@pytest.mark.podwire(nodes=2, dns=False, network="weave")
async def test_daemons_recover_and_streams_close_with_the_kubelet(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await fail_every_daemon(cluster, "weave", fault_s=0.05)
    session = asyncio.create_task(cluster.exec("web", "sh", "-c", "touch /tmp/begun; sleep 999"))
    await cluster.exec("web", "sh", "-c", "until [ -e /tmp/begun ]; do sleep 0.05; done")
    await sh(cluster, "systemctl stop kubelet")
    for call in (session, cluster.exec("web", "true"), cluster.logs("web")):
        with pytest.raises(PodwireError):
            await asyncio.wait_for(call, 30)
