"""Network settings have their effect or draw a warning, and Nodes show their network."""

from __future__ import annotations

import asyncio
import json

import pytest

import podwire
from podwire.emulator.kube.client.resource import EVENTS, NODES

MANIFEST = """\
apiVersion: v1
kind: Pod
metadata:
  name: slow
  annotations:
    k8s.v1.cni.cncf.io/networks: second
    cni.projectcalico.org/ipv4pools: '["default-ipv4-ippool"]'
spec: {containers: [{name: main, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {metallb.io/address-pool: edge}}
spec: {ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny}
spec: {podSelector: {}}
"""
INGRESS = """\
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: site
  annotations: {nginx.ingress.kubernetes.io/affinity: cookie}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
"""
AS_NUMBER = "projectcalico.org/ASNumber"


async def warnings(cluster: podwire.Cluster) -> dict[str, str]:
    await asyncio.sleep(5)  # of virtual time
    events = await cluster._api.client.list(EVENTS)
    found = [each for each in events.items if each["reason"] == "NotEmulated"]
    assert {(each["type"], each["count"]) for each in found} == {("Warning", 1)}
    return {each["involvedObject"]["name"]: each["message"] for each in found}


async def annotations(cluster: podwire.Cluster) -> dict[str, str]:
    return dict((await cluster._api.client.get(NODES, "", "node-0"))["metadata"]["annotations"])


@pytest.mark.slow
def test_flannel() -> None:
    async def scenario() -> None:
        async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
            shown = await annotations(cluster)
            data = json.loads(shown["flannel.alpha.coreos.com/backend-data"])
            link = await cluster.exec("node-0", "ip", "link", "show", "flannel.1")
            assert data["VtepMAC"] in link.stdout
            assert shown["flannel.alpha.coreos.com/public-ip"] == "172.17.4.201"
            await cluster.apply(MANIFEST)
            await cluster.apply(INGRESS)
            found = await warnings(cluster)
            assert sorted(found) == ["site", "slow", "web"]
            assert "cncf.io/networks" in found["slow"]
            assert "ipv4pools" in found["slow"]

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_calico() -> None:
    async def scenario() -> None:
        async with podwire.Cluster(nodes=1, network="calico", dns=False, time="virtual") as cluster:

            async def run(command: str) -> str:
                result = await cluster.exec("node-0", "sh", "-c", command)
                return result.stdout + result.stderr

            async def annotate(value: str | None) -> str:
                patch = {"metadata": {"annotations": {AS_NUMBER: value}}}
                await cluster._api.client.patch(NODES, "", "node-0", patch)
                await asyncio.sleep(2)
                return await run("calicoctl get node node-0 -o yaml")

            shown = await annotations(cluster)
            assert shown["projectcalico.org/IPv4Address"] in await run("ip addr show eth0")
            assert shown["projectcalico.org/IPv4IPIPTunnelAddr"] in await run("ip addr show tunl0")
            assert "asNumber: 65001" in await annotate("65001")
            assert "asNumber" not in await annotate(None)
            assert "asNumber" not in await annotate("many")
            patch = json.dumps({"spec": {"bpfEnabled": True}})
            output = await run(f"calicoctl patch felixconfiguration default -p '{patch}'")
            assert "WARNING: FelixConfiguration default: spec.bpfEnabled is not" in output
            await cluster.apply(MANIFEST)
            found = await warnings(cluster)
            assert sorted(found) == ["default", "node-0", "slow", "web"]
            assert "ipv4pools" not in found["slow"]
            assert "must be an AS number" in found["node-0"]

    podwire.run(scenario, time="virtual")
