"""The API server's connections to pods come from its own address, so NetworkPolicies apply."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire import Cluster
from podwire.emulator.net.addr import address_or_none, split_host_port

if TYPE_CHECKING:
    from pathlib import Path

API_SERVER, API_SERVER6, FIRST_NODE = "172.17.4.101", "fd00:172:17::4:101", "172.17.4.201"
# In virtual time, for a policy to take effect.
SETTLE_S = 5
LAYOUTS = {
    "flat": "nodes: 2",
    "ipv6": "{nodes: 2, ipFamily: ipv6}",
    "racks": "racks: [{name: a, nodes: 1}, {name: b, nodes: 1}]",
    "on-a-node": f"nodes: 2\ncontrolPlane: {{ip: {FIRST_NODE}}}",
}
NETWORKS = ("flannel", "calico", "weave", "gossip")
CASES = [case for case in itertools.product(LAYOUTS, NETWORKS) if case != ("ipv6", "weave")]
# Each layout and each network once.
CI_CASES = {("flat", "weave"), ("ipv6", "gossip"), ("racks", "calico"), ("on-a-node", "flannel")}
ECHO = """
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  nodeName: NODE
  hostNetwork: HOST
  containers:
  - {name: echo, image: "registry.k8s.io/e2e-test-images/agnhost:2.53", args: [netexec]}
"""


async def start_echo(cluster: Cluster, name: str, node: str, *, on_host: bool = False) -> None:
    node = (await cluster.get(f"node/{node}"))["metadata"]["name"]
    text = ECHO.replace("NAME", name).replace("NODE", node).replace("HOST", str(on_host).lower())
    await cluster.apply(text)
    await cluster.wait(f"pod/{name}")


async def client_address(cluster: Cluster, pod: str) -> str:
    """Return the address from which a pod sees the API server connect, or the error."""
    path = f"/api/v1/namespaces/default/pods/{pod}:8080/proxy/clientip"
    response = await cluster._api.client.raw("GET", path)
    text = response.body.decode()
    return split_host_port(text)[0] if response.status == 200 else text


def policy(*ingress: dict[str, Any]) -> dict[str, Any]:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "ingress"},
        "spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": list(ingress)},
    }


@pytest.mark.thorough("weave")
@pytest.mark.parametrize("network", ["calico", "weave"])
def test_a_policy_must_admit_the_api_server(network: str) -> None:
    async def main() -> None:
        async with Cluster(nodes=1, network=network, dns=False, time="virtual") as cluster:
            await start_echo(cluster, "echo", "node-0")
            await cluster.apply(policy())
            await asyncio.sleep(SETTLE_S)
            assert "i/o timeout" in await client_address(cluster, "echo")
            await cluster.apply(policy({"from": [{"ipBlock": {"cidr": f"{API_SERVER}/32"}}]}))
            await asyncio.sleep(SETTLE_S)
            assert address_or_none(await client_address(cluster, "echo"))

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.thorough(*("-".join(case) for case in CASES if case not in CI_CASES))
@pytest.mark.parametrize(("layout", "network"), CASES)
def test_pods_are_reached_in_each_layout(network: str, layout: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(LAYOUTS[layout])

    async def main() -> None:
        async with Cluster(file, network=network, dns=False, time="virtual") as cluster:
            first, second = cluster.nodes
            await start_echo(cluster, "a", first)
            await start_echo(cluster, "b", second)
            await start_echo(cluster, "c", second)
            await start_echo(cluster, "on-host", second, on_host=True)
            for pod in ("a", "b", "c", "on-host", "b"):
                seen = await client_address(cluster, pod)
                if layout != "on-a-node":
                    assert seen == (API_SERVER6 if layout == "ipv6" else API_SERVER)
                elif pod == "on-host":
                    assert seen == FIRST_NODE
                else:  # the address that the pod network gives the node
                    assert address_or_none(seen), seen

    podwire.run(main, time="virtual", seed=1)
