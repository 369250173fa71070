"""Virtual time runs the components of the processes: defaults, determinism and the API server."""

from __future__ import annotations

import asyncio
import base64
import datetime
import json
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.net.sim.world import World, simulate
from tests.support.apiserver.extension_server import BASE, GROUP, VERSION, Wardle, server_tls

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster

pytestmark = pytest.mark.slow
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: c, image: nginx}]}
"""


@pytest.mark.podwire(time="virtual")
async def test_the_defaults_are_those_of_the_releases(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    assert cluster.nodes == ("node-0", "node-1", "node-2")
    for number, name in enumerate(cluster.nodes):
        addresses = (await cluster.get(f"node/{name}"))["status"]["addresses"]
        assert {"type": "InternalIP", "address": f"172.17.4.{201 + number}"} in addresses
    (subset,) = (await cluster.get("endpoints/kubernetes"))["subsets"]
    assert (subset["addresses"][0]["ip"], subset["ports"][0]["port"]) == ("172.17.4.101", 6443)
    dns = await cluster.wait("service/kube-dns", "served", namespace="kube-system")
    assert dns["spec"]["clusterIP"] == "10.3.0.10"
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "lb"}, "spec": spec}
    )
    await cluster.wait("service/lb", "jsonpath={.status.loadBalancer.ingress[0].ip}=172.17.7.129")
    async with cluster.capture("node-0") as packets:
        await asyncio.sleep(30)
    assert 6443 in {each.dst_port for each in packets}


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_the_api_server_serves_tls_and_reaches_kubelets(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(POD)
    await cluster.wait("pod/web")
    assert "start worker" in (await cluster.exec("node-0", "kubectl", "logs", "web")).stdout
    done = await cluster.exec("node-0", "kubectl", "exec", "web", "--", "hostname")
    assert done.stdout == "web\n"
    # With processes, a thread indents a response of this size.
    data = {"text": "x" * 500_000}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "big"}, "data": data}
    )
    path = "/api/v1/namespaces/default/configmaps/big"
    response = await cluster._api.client.raw("GET", path, params={"pretty": "true"})
    assert response.body.startswith(b'{\n  "kind": "ConfigMap"')


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_the_api_server_reaches_an_extension_server(
    podwire_cluster: Cluster, tmp_path: Path
) -> None:
    cluster = podwire_cluster
    trust = await cluster.get(
        "configmap/extension-apiserver-authentication", namespace="kube-system"
    )
    client_ca, now = (
        trust["data"]["requestheader-client-ca-file"],
        datetime.datetime.now(datetime.UTC),
    )
    tls, bundle = server_tls(tmp_path, ["wardle.default.svc"], client_ca, now)
    name = f"{VERSION}.{GROUP}"
    spec = {
        "group": GROUP,
        "version": VERSION,
        "groupPriorityMinimum": 1000,
        "versionPriority": 15,
        "service": {"namespace": "default", "name": "wardle"},
        "caBundle": base64.b64encode(bundle).decode(),
    }
    kind = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
    async with cluster.serve(Wardle().application(), name="wardle", port=443, tls=tls):
        await cluster.apply({**kind, "metadata": {"name": name}, "spec": spec})
        await cluster.wait(f"apiservice/{name}", "condition=Available")
        assert b"FlunderList" in (await cluster._api.client.raw("GET", f"{BASE}/flunders")).body


@pytest.mark.thorough("calico", "gossip", "weave")
@pytest.mark.parametrize("network", ["flannel", "calico", "gossip", "weave"])
def test_a_seed_determines_all_packets_of_a_node(network: str, tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(json.dumps({"network": network, "nodes": 2}))

    async def main() -> list[Any]:
        async with podwire.Cluster(path, time="virtual") as cluster:
            async with cluster.capture("node-0") as packets:
                await cluster.apply(POD)
                async with cluster.crash("node-1"):
                    await asyncio.sleep(5)
                await cluster.wait("pod/web")
                await asyncio.sleep(15)
            return packets

    first = podwire.run(main, time="virtual", seed=3)
    assert any(b"HTTP/1.1" in packet.data for packet in first), "control traffic is emulated"
    for one, other in zip(first, podwire.run(main, time="virtual", seed=3), strict=True):
        assert one == other


@pytest.mark.parametrize("era", ["2017", "2018"])
def test_the_era_argument_applies(era: str) -> None:
    async def main() -> str:
        async with podwire.Cluster(nodes=1, era=era, time="virtual") as cluster:
            await cluster.apply(POD)
            await cluster.wait("pod/web")
            return (await cluster.exec("node-0", "sh", "-c", "echo $USER")).stdout

    assert podwire.run(main, time="virtual") == {"2017": "core\n", "2018": "centos\n"}[era]


@pytest.mark.expected_traceback("NotADirectoryError")
def test_a_node_that_cannot_start_is_reported_with_its_error(tmp_path: Path) -> None:
    (tmp_path / "nodes").write_text("not a directory")

    async def scenario(world: World) -> None:
        with pytest.raises(PodwireError, match="node-0 failed to start: NotADirectoryError"):
            await VirtualCluster.start(world, load_spec(None, nodes=1), tmp_path)

    simulate(scenario)


def test_an_unknown_time_is_rejected() -> None:
    with pytest.raises(UsageError, match="time: expected 'real' or 'virtual', got 'simulated'"):
        podwire.Cluster(time="simulated")
