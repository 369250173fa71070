"""Pods, Nodes and Services of clusters with IPv6."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.emulator.kube.client.announcements import addresses_of, announcing_node
from podwire.emulator.kube.client.meta import node_ips, pod_ips
from podwire.emulator.kube.client.resource import ENDPOINTSLICES

if TYPE_CHECKING:
    from collections.abc import Iterable

SERVICE = """\
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  ipFamilies: [IPv6]
  selector: {app: web}
  ports: [{port: 80}]
"""
PODS = """\
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: web
    image: traefik/whoami
    readinessProbe: {httpGet: {port: 80}}
    startupProbe: {tcpSocket: {port: 80}}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  containers:
  - name: client
    image: busybox
    command: [sleep, "86400"]
    env:
    - {name: POD, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
    - {name: HOST, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
---
apiVersion: v1
kind: Pod
metadata: {name: host}
spec: {hostNetwork: true, containers: [{name: host, image: busybox, command: [sleep, "86400"]}]}
"""


def versions(addresses: Iterable[str]) -> list[int]:
    return [6 if ":" in each else 4 for each in addresses]


async def check_pods(cluster: podwire.Cluster, expected: list[int]) -> None:
    client, host = await cluster.get("pod/client"), await cluster.get("pod/host")
    own = pod_ips(client)
    node = node_ips(await cluster.get(f"node/{client['spec']['nodeName']}"))
    assert versions(own) == versions(node) == versions(pod_ips(host)) == expected
    assert tuple(each["ip"] for each in client["status"]["hostIPs"]) == node
    script = "echo $POD $HOST $WEB_PORT; grep client /etc/hosts"
    address = (await cluster.get("service/web"))["spec"]["clusterIP"]
    assert (await cluster.exec("client", "sh", "-c", script)).stdout.splitlines() == [
        f"{','.join(own)} {','.join(node)} tcp://[{address}]:80",
        *(f"{ip}\tclient" for ip in own),
    ]


async def check_service(cluster: podwire.Cluster, expected: list[int]) -> None:
    await asyncio.sleep(20)  # of virtual time
    web = await cluster.get("service/web")
    assert versions(web["spec"]["clusterIPs"]) == versions(addresses_of(web)) == expected
    slices = (await cluster._api.client.list(ENDPOINTSLICES, "default")).items
    own = [each["addressType"] for each in slices if each["metadata"]["name"] != "kubernetes"]
    assert sorted(own) == sorted(web["spec"]["ipFamilies"])
    for address in addresses_of(web):
        url = f"http://[{address}]" if ":" in address else f"http://{address}"
        assert "Hostname: web" in (await cluster.exec("client-0", "curl", "-sm5", url)).stdout
    neighbors = (await cluster.exec("client-0", "ip", "neigh", "show", addresses_of(web)[0])).stdout
    link = await cluster.exec(announcing_node(web), "cat", "/sys/class/net/eth0/address")
    assert link.stdout.strip() in neighbors.split()


@pytest.mark.thorough("ipv6-*")
@pytest.mark.slow
@pytest.mark.parametrize(("family", "expected"), [("dual", [4, 6]), ("ipv6", [6])])
def test_objects_have_an_address_of_each_family(family: str, expected: list[int]) -> None:
    async def scenario() -> None:
        async with podwire.Cluster(
            nodes=2, clients=1, dns=False, ip_family=family, time="virtual"
        ) as cluster:
            first = (await cluster.get("service/kubernetes"))["spec"]["clusterIPs"]
            assert versions(first) == expected[:1]
            await cluster.apply(SERVICE)
            await cluster.apply(PODS)
            await check_service(cluster, expected[::-1])
            await check_pods(cluster, expected)
            await cluster.apply(SERVICE.replace("PreferDualStack", "SingleStack"))
            await check_service(cluster, [6])

    podwire.run(scenario, time="virtual")
