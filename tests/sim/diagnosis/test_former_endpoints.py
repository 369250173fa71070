"""A datagram that outdated rules deliver to a former endpoint does not end a trace."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import pod
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_other_endpoints_are_still_tried(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("client", node="node-0"))
    await cluster.wait("pod/client")
    await cluster.wait("deployment/coredns", namespace="kube-system")
    kubectl = "kubectl -n kube-system"
    replicas = await sh(cluster, "node-1", f"{kubectl} get pods -l k8s-app=kube-dns -o json")
    former, listed = json.loads(replicas)["items"]
    address = (await cluster.get("service/kube-dns", namespace="kube-system"))["spec"]["clusterIP"]
    await cluster.until(
        lambda: sh(cluster, "node-0", "iptables-save -t nat"),
        lambda rules: all(f"{each['status']['podIP']}:53" in rules for each in (former, listed)),
    )
    await sh(cluster, "node-0", f"iptables -I FORWARD -d {listed['status']['podIP']} -j DROP")
    async with cluster.cut("node-0", "controlplane", may_miss=True):
        await sh(cluster, "node-1", f"{kubectl} label pod {listed['metadata']['name']} kept=yes")
        selector = '{"spec":{"selector":{"kept":"yes"}}}'
        await sh(cluster, "node-1", f"{kubectl} patch service kube-dns -p '{selector}'")
        await cluster.until(
            lambda: sh(cluster, "node-1", f"{kubectl} get endpoints kube-dns"),
            lambda text: f"{former['status']['podIP']}:" not in text,
        )
        # Each trace's first datagram goes to the former endpoint with a probability of one half.
        for _ in range(6):
            assert not (await cluster.trace("client", f"{address}:53", udp=True)).delivered
