"""What the variables of calico-node's container do to pools, packets and diagnosis."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.routing.settings import check_unapplied
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.resource import PODS
from tests.sim.cluster.test_system_pods import Daemon
from tests.support.builders import pod
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

# Virtual time in which a DaemonSet is rolled out, and probes have noticed.
SETTLED_S = 90
SETTINGS = {"network": "calico", "nodes": 2, "dns": False, "time": "virtual", "system_pods": True}
RESTART = "kubectl -n kube-system delete pod -l k8s-app=calico-node"


async def set_env(cluster: Cluster, **variables: str | None) -> None:
    """Edit calico-node's variables; None removes one."""
    env = [
        {"name": name, **({"$patch": "delete"} if x is None else {"value": x, "valueFrom": None})}
        for name, x in variables.items()
    ]
    await Daemon(cluster, "calico-node").edit({"containers": [{"name": "calico-node", "env": env}]})
    await asyncio.sleep(SETTLED_S)


async def pools(cluster: Cluster) -> list[Any]:
    text = await sh(cluster, "node-0", "calicoctl get ippool -o json")
    return [each["spec"] for each in json.loads(text)["items"]]


async def renew_pool(cluster: Cluster, version: int = 4) -> None:
    await sh(cluster, "node-0", f"calicoctl delete ippool default-ipv{version}-ippool; {RESTART}")
    await asyncio.sleep(SETTLED_S)


async def notes(cluster: Cluster) -> list[str]:
    return [each.cause for each in check_unapplied(await evidence_of(cluster))]


async def address_of(cluster: Cluster, name: str) -> str:
    return (await cluster.get(f"pod/{name}"))["status"]["podIPs"][-1]["ip"]


async def reaches(cluster: Cluster, source: str, address: str, *options: str) -> bool:
    return (await cluster.exec(source, "ping", "-c1", "-W1", *options, address)).exit_code == 0


async def status_on_map(cluster: Cluster) -> str:
    """Return the state that the map's protocol view gets for the first node."""
    machines = cluster._machines
    control = (await machines.status())["nodes"][0]["control"]
    async with (
        NodeClient(control, machines.transport) as client,
        contextlib.aclosing(client.protocol(0.0, [])) as batches,
    ):
        return next(each["state"] for each in await anext(batches) if each["kind"] == "status")


async def assert_healthy(cluster: Cluster, unknown_range: str = "") -> None:
    """Check that there is no finding, and at most the note on a range that kube-proxy lacks."""
    address = (await cluster.get("service/web"))["spec"]["clusterIP"]
    assert "nginx" in await sh(cluster, "client", f"curl -s {address}")
    assert await cluster.diagnose() == []
    found = [each.partition(" is outside kube-proxy's")[0] for each in await notes(cluster)]
    assert found == ([f"The pods' range {unknown_range}"] if unknown_range else [])


@pytest.mark.podwire(**SETTINGS)
async def test_the_cure_for_a_wrong_range(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await set_env(cluster, CALICO_IPV4POOL_CIDR="10.50.0.0/16", CALICO_IPV4POOL_BLOCK_SIZE="28")
    assert [each["cidr"] for each in await pools(cluster)] == ["192.168.0.0/16"]
    (note,) = await notes(cluster)
    assert "CALICO_IPV4POOL_CIDR=10.50.0.0/16" in note
    assert "recreate the pods: podwire calicoctl delete ippool default-ipv4-ippool" in note

    await renew_pool(cluster)
    for name in ("client", "w1"):
        await cluster._api.client.delete(PODS, "default", name)
    await asyncio.sleep(SETTLED_S)
    await set_scene(cluster)
    address = await address_of(cluster, "w1")
    assert address.startswith("10.50.")
    assert "/28 via" in await sh(cluster, "node-0", "ip route show dev tunl0")
    await assert_healthy(cluster, unknown_range="10.50.0.0/16")
    evidence = await evidence_of(cluster)
    assert evidence.pod_cidr == "10.50.0.0/16"
    assert all(each.startswith("10.50.") for each in evidence.nodes["node-1"]["subnets"] or [""])

    # kube-proxy still has the old range, and hides the clients from policies.
    spec = {
        "podSelector": {"matchLabels": {"app": "web"}},
        "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}],
    }
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": spec}
    await cluster.apply({**policy, "metadata": {"name": "only-client"}})
    await asyncio.sleep(SETTLED_S)
    (finding,) = await cluster.diagnose()
    assert "10.50.0.0/16 is outside kube-proxy's clusterCIDR 192.168.0.0/16" in finding.cause
    await sh(cluster, "node-0", finding.remedy.partition(": ")[2])
    await asyncio.sleep(SETTLED_S)
    await assert_healthy(cluster)


@pytest.mark.podwire(**SETTINGS)
async def test_only_the_container_creates_a_pool(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_env(cluster, NO_DEFAULT_POOLS="true", CALICO_IPV4POOL_CIDR=None)
    await renew_pool(cluster)
    async with cluster.crash("node-1"):
        pass
    await cluster.add_node("new")
    await asyncio.sleep(SETTLED_S)
    assert await pools(cluster) == []

    selector = "kubernetes.io/hostname != 'new'"
    await set_env(cluster, NO_DEFAULT_POOLS=None, CALICO_IPV4POOL_NODE_SELECTOR=selector)
    await sh(cluster, "node-0", "calicoctl delete ippool default-ipv4-ippool")
    async with cluster.crash("node-1"):
        pass
    await asyncio.sleep(SETTLED_S)
    await cluster.apply([pod("selected", "node-1"), pod("excluded", "new")])
    await asyncio.sleep(SETTLED_S)
    assert (await address_of(cluster, "selected")).startswith("192.168.")
    assert "podIP" not in (await cluster.get("pod/excluded"))["status"]


@pytest.mark.podwire(**SETTINGS, control_traffic="emulated")
async def test_the_vxlan_backend_runs_no_bird(podwire_cluster: Cluster) -> None:
    cluster, calico = podwire_cluster, Daemon(podwire_cluster, "calico-node")
    await calico.restart("calico-config", {"calico_backend": "vxlan"})
    await cluster.add_node("new")
    await cluster.apply(pod("far", "new"))
    await set_scene(cluster, is_routable=False)
    await asyncio.sleep(SETTLED_S)
    assert "bird" not in await sh(cluster, "node-1", "ps ax; ip route")
    assert not await reaches(cluster, "client", await address_of(cluster, "far"))
    (finding,) = await cluster.diagnose()
    assert "CALICO_NETWORKING_BACKEND=vxlan" in finding.cause

    await sh(cluster, "node-0", finding.remedy.partition(": podwire ")[2])
    await set_env(cluster, CALICO_IPV4POOL_IPIP="Never", CALICO_IPV4POOL_VXLAN="Always")
    far = await address_of(cluster, "far")
    assert await reaches(cluster, "client", far)
    assert "vxlan.calico" in await sh(cluster, "node-0", f"ip route get {far}")
    assert (await calico.status())["ready"]
    await sh(cluster, "node-1", "iptables -I INPUT -p tcp --dport 179 -j DROP")
    await assert_healthy(cluster)
    state = (await evidence_of(cluster)).nodes["node-1"]
    assert ("bird" in state["daemons"], state["daemon_faults"]) == (False, [])
    assert (state["blocked"], await status_on_map(cluster)) == ([], "up")
    await sh(cluster, "node-1", "iptables -D INPUT -p tcp --dport 179 -j DROP")
    refused = await cluster.exec("node-1", "systemctl", "start", "bird")
    assert "disabled by the settings of its pod" in refused.stderr

    await calico.restart("calico-config", {"calico_backend": "bird"})
    await asyncio.sleep(SETTLED_S)
    assert (await sh(cluster, "node-1", "birdcl show protocols")).count("Established") == 2


@pytest.mark.podwire(**SETTINGS)
async def test_a_pool_without_nat_and_bgp_export(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_env(
        cluster,
        CALICO_IPV4POOL_CIDR="10.50.0.0/16",
        CALICO_IPV4POOL_NAT_OUTGOING="false",
        CALICO_IPV4POOL_DISABLE_BGP_EXPORT="true",
    )
    await renew_pool(cluster)
    await set_scene(cluster, is_routable=False)
    await asyncio.sleep(SETTLED_S)
    gateway = (await sh(cluster, "node-0", "ip route show default")).split()[2]
    assert await reaches(cluster, "node-0", gateway)
    assert not await reaches(cluster, "client", gateway)
    assert not await reaches(cluster, "client", await address_of(cluster, "w1"))
    assert any("disableBGPExport" in each.cause for each in await cluster.diagnose())


@pytest.mark.podwire(**SETTINGS)
async def test_felix_prefers_its_variables(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    patch = json.dumps({"spec": {"ipipMTU": 1400, "defaultEndpointToHostAction": "Accept"}})
    await sh(
        cluster, "node-0", f"calicoctl patch felixconfiguration default -p {shlex.quote(patch)}"
    )
    await set_env(cluster, FELIX_IPINIPMTU="1300", FELIX_DEFAULTENDPOINTTOHOSTACTION="DROP")
    address = await address_of(cluster, "w1")
    assert await reaches(cluster, "node-0", address, "-Mdo", "-s1272")
    assert not await reaches(cluster, "node-0", address, "-Mdo", "-s1273")
    host = (await cluster.get("pod/client"))["status"]["hostIP"]
    assert not await reaches(cluster, "client", host)
    trace = await cluster.trace("client", host)
    assert "FELIX_DEFAULTENDPOINTTOHOSTACTION=Drop" in str(trace)

    await set_env(cluster, FELIX_IPINIPMTU=None, FELIX_DEFAULTENDPOINTTOHOSTACTION=None)
    assert await reaches(cluster, "client", host)
    assert await reaches(cluster, "node-0", address, "-Mdo", "-s1372")


@pytest.mark.podwire(**SETTINGS)
async def test_an_invalid_variable_fails_the_container(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_env(cluster, CALICO_IPV4POOL_IPIP="sometimes")
    finding, *_ = await cluster.diagnose()
    assert "Unrecognized IPIP mode specified in CALICO_IPV4POOL_IPIP 'sometimes'" in finding.cause
    await sh(cluster, "node-0", finding.remedy.partition(": ")[2])
    await asyncio.sleep(SETTLED_S)
    assert await cluster.diagnose() == []


@pytest.mark.podwire(**SETTINGS, ip_family="dual")
async def test_another_range_of_ipv6(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_env(cluster, CALICO_IPV6POOL_CIDR="fd77::/64")
    await renew_pool(cluster, 6)
    await set_scene(cluster)
    address = await address_of(cluster, "w1")
    assert address.startswith("fd77::")
    assert await reaches(cluster, "client", address)
    gateway = (await sh(cluster, "node-0", "ip -6 route show default")).split()[2]
    assert await reaches(cluster, "client", gateway)
    await assert_healthy(cluster, unknown_range="fd77::/64")

    await set_env(cluster, FELIX_IPV6SUPPORT="false")
    await cluster.apply(pod("late", "node-1", app="web"))
    await asyncio.sleep(SETTLED_S)
    assert not await reaches(cluster, "client", await address_of(cluster, "late"))
    assert any("FELIX_IPV6SUPPORT=false" in each.cause for each in await cluster.diagnose())
