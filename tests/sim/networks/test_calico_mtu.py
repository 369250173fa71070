"""The MTU that Calico gives pods."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

import pytest

from tests.sim.cluster.test_system_pods import sh, web_pod

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow


async def mtu_of_new_pod(cluster: Cluster, name: str) -> int:
    await web_pod(cluster, name)
    return int((await cluster.exec(name, "cat", "/sys/class/net/eth0/mtu")).stdout)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="calico")
async def test_new_pods_follow_the_encapsulation(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    for ipip, vxlan, mtu in (
        ("Always", "Never", 1480),
        ("Never", "Always", 1450),
        ("Never", "Never", 1500),
    ):
        patch = json.dumps({"spec": {"ipipMode": ipip, "vxlanMode": vxlan}})
        done = await sh(cluster, f"calicoctl patch ippool default-ipv4-ippool -p '{patch}'")
        assert "Successfully" in done
        await asyncio.sleep(5)
        assert await mtu_of_new_pod(cluster, f"web-{mtu}") == mtu


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="calico", era="2018")
async def test_the_era_2018_has_a_fixed_mtu(podwire_cluster: Cluster) -> None:
    assert await mtu_of_new_pod(podwire_cluster, "web") == 1440


@pytest.mark.podwire(
    time="virtual", nodes=2, dns=False, network="calico", ip_family="dual", system_pods=True
)
async def test_the_daemon_set_in_dual_stack(podwire_cluster: Cluster) -> None:
    daemon_set = await podwire_cluster.get("daemonset/calico-node", namespace="kube-system")
    (container,) = daemon_set["spec"]["template"]["spec"]["containers"]
    env = {each["name"]: each.get("value") for each in container["env"]}
    assert (env["IP6"], env["FELIX_IPV6SUPPORT"]) == ("autodetect", "true")
    assert env["CALICO_IPV6POOL_CIDR"] in await sh(podwire_cluster, "calicoctl get ippool")
    assert await mtu_of_new_pod(podwire_cluster, "web") == 1480


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="calico", system_pods=True)
async def test_pods_from_before_a_lower_tunnel_mtu_still_work(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await sh(cluster, "kubectl run web --image nginx")
    await cluster.wait("pod/web")
    await sh(cluster, "kubectl expose pod web --port 80 --type NodePort")
    await sh(cluster, "kubectl -n kube-system set env daemonset/calico-node FELIX_IPINIPMTU=1300")
    await sh(cluster, "kubectl -n kube-system rollout status daemonset/calico-node")
    assert await cluster.diagnose() == []
