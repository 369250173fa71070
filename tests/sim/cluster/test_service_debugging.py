"""What an administrator looks at on a node when a Service does not work."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.sim.cluster.test_system_pods import sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=2, dns=False)]


async def test_a_pod_serves_its_name_on_a_hairpin_port(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    image = "registry.k8s.io/serve_hostname"
    containers = [
        {"name": "a", "image": image},
        {"name": "b", "image": image, "args": ["-port=80"]},
    ]
    spec = {"nodeName": "node-1", "containers": containers}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "me"}, "spec": spec}
    )
    await cluster.wait("pod/me")
    ip = (await cluster.get("pod/me"))["status"]["podIP"]
    assert await sh(cluster, f"curl -s {ip}:9376 {ip}", "node-0") == "me\nme\n"
    assert await sh(cluster, "cat /sys/devices/virtual/net/cni0/brif/*/hairpin_mode") == "1\n"
    assert "hairpin-veth" in await sh(cluster, "journalctl -u kubelet | grep Hairpin")


async def test_ps_lists_the_daemons_that_run(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    assert "/usr/bin/kubelet --" in await sh(cluster, "ps auxw")
    first = int(await sh(cluster, "pgrep -x kube-proxy"))
    async with cluster.crash("node-1/kube-proxy"):
        assert await sh(cluster, "pgrep -x kube-proxy") == ""
    second = int(await sh(cluster, "pgrep -x kube-proxy"))
    await sh(cluster, f"kill {second}")
    await asyncio.sleep(1)
    assert first < second < int(await sh(cluster, "pgrep -x kube-proxy"))
    assert "Stopped kube-proxy" in await sh(cluster, "journalctl -u kube-proxy")
