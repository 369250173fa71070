"""Nodes' ``spec.podCIDRs``, and the settings of flannel's pod that concern them."""

from __future__ import annotations

import asyncio
import ipaddress
import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import NODES
from tests.sim.cluster.test_system_pods import Daemon, cluster_of, reaches, sh, web_pod

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

ANNOTATION = "podwire.dev/pod-cidrs"
LEASES = "/coreos.com/network/subnets/"


def case(families: list[int], **options: Any) -> Any:
    mark = pytest.mark.podwire(time="virtual", nodes=2, dns=False, **options)
    return pytest.param(families, marks=mark, id="-".join(map(str, options.values())))


async def pod_cidrs(cluster: Cluster, node: str = "node-1") -> list[str]:
    spec = (await cluster.get(f"node/{node}"))["spec"]
    cidrs: list[str] = spec.get("podCIDRs", [])
    assert spec.get("podCIDR") == next(iter(cidrs), None)
    return cidrs


async def assert_new_pod_is_in_pod_cidrs(cluster: Cluster, name: str) -> None:
    await web_pod(cluster, name)
    ips = (await cluster.get(f"pod/{name}"))["status"]["podIPs"]
    for each, cidr in zip(ips, await pod_cidrs(cluster), strict=True):
        assert ipaddress.ip_address(each["ip"]) in ipaddress.ip_network(cidr)


@pytest.mark.parametrize(
    "families",
    [
        case([4, 6], network="flannel", ip_family="dual"),
        case([6], network="flannel", ip_family="ipv6"),
        case([4, 6], network="gossip", ip_family="dual"),
        case([], network="calico"),
        case([], network="flannel", era="2018"),
    ],
)
async def test_a_node_has_its_subnets(podwire_cluster: Cluster, families: list[int]) -> None:
    cidrs = await pod_cidrs(podwire_cluster)
    assert [ipaddress.ip_network(each).version for each in cidrs] == families
    if families:
        await assert_new_pod_is_in_pod_cidrs(podwire_cluster, "web")


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="flannel", rbac=True)
async def test_only_the_network_changes_the_subnet(podwire_cluster: Cluster) -> None:
    cluster, api = podwire_cluster, podwire_cluster._api.client
    (first,) = await pod_cidrs(cluster)
    with pytest.raises(ApiError, match="may not change podCIDR"):
        await api.patch(NODES, "", "node-1", {"spec": {"podCIDR": "10.9.0.0/24"}})
    for subresource in ("", "status"):
        invalid = {"metadata": {"annotations": {ANNOTATION: "10.9.0.0"}}}
        with pytest.raises(ApiError, match="must be a valid CIDR"):
            await api.patch(NODES, "", "node-1", invalid, subresource=subresource)
    await api.patch(NODES, "", "node-1", {"metadata": {"annotations": {ANNOTATION: "10.9.0.0/24"}}})
    await asyncio.sleep(1)
    assert await pod_cidrs(cluster) == [first]

    # The lease goes to another machine, as after its expiry.
    lease = json.dumps({"PublicIP": "172.17.4.99"})
    etcd = f"--endpoints=http://{(await cluster._machines.status())['etcd']['ip']}:2379"
    # As on a real node, the default endpoint is the node itself.
    assert f"pass {etcd}\n" in await sh(cluster, "etcdctl get a 2>&1 || true")
    key = LEASES + first.replace("/", "-")
    assert "OK" in await sh(cluster, f"etcdctl {etcd} put {key} '{lease}'")
    await asyncio.sleep(3)
    (second,) = await pod_cidrs(cluster)
    assert second != first
    assert second.replace(".0/", ".1/") in await sh(cluster, "cat /run/flannel/subnet.env")
    async with cluster.crash("node-1"):
        await asyncio.sleep(1)
    await asyncio.sleep(15)
    assert await pod_cidrs(cluster) == [second]
    await assert_new_pod_is_in_pod_cidrs(cluster, "web")


@cluster_of("flannel")
async def test_flannel_uses_the_network_of_its_config_map(podwire_cluster: Cluster) -> None:
    cluster, flannel = podwire_cluster, Daemon(podwire_cluster, "kube-flannel-ds", "kube-flannel")
    web, cidrs = await web_pod(cluster), await pod_cidrs(cluster)

    async def use(network: str) -> None:
        text = json.dumps({"Network": network, "Backend": {"Type": "vxlan"}})
        await flannel.restart("kube-flannel-cfg", {"net-conf.json": text})

    await use("10.0.0.0/14")
    assert "FLANNEL_NETWORK=10.0.0.0/14" in await sh(cluster, "cat /run/flannel/subnet.env")
    rules = await sh(cluster, "iptables-save | grep FLANNEL")
    assert ("10.0.0.0/14" in rules, "10.2.0.0/16" in rules) == (True, False)
    await use("192.168.0.0/16")
    error = f'doesn\'t contain "{cidrs[0]}" PodCIDR of the "node-1" node'
    assert error in await flannel.log(previous=True)
    assert 'Network: "192.168.0.0/16"' in str(await cluster.diagnose())
    await use("10.244.0.0/16")
    assert "default range 10.2.0.0/16 for Network 10.244.0.0/16" in await flannel.log()
    assert await reaches(cluster, web)
    assert (await pod_cidrs(cluster), await flannel.warnings()) == (cidrs, "")


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, ip_family="dual", system_pods=True)
async def test_flannel_uses_the_ipv6_network_too(podwire_cluster: Cluster) -> None:
    cluster, flannel = podwire_cluster, Daemon(podwire_cluster, "kube-flannel-ds", "kube-flannel")
    first = json.loads(await flannel.exec("cat", "/etc/kube-flannel/net-conf.json"))
    text = json.dumps(first | {"IPv6Network": "fd00:10::/32"})
    await flannel.restart("kube-flannel-cfg", {"net-conf.json": text})
    assert "-s fd00:10::/32" in await sh(cluster, "ip6tables-save -t nat")
    await assert_new_pod_is_in_pod_cidrs(cluster, "web")


@pytest.mark.podwire(time="virtual", nodes=2, clients=1, dns=False, system_pods=True, rbac=True)
async def test_masquerading_can_be_switched_off(podwire_cluster: Cluster) -> None:
    cluster, flannel = podwire_cluster, Daemon(podwire_cluster, "kube-flannel-ds", "kube-flannel")

    async def masquerading() -> str:
        return await sh(cluster, "iptables-save | grep MASQUERADE | grep -v KUBE-")

    await flannel.edit({"containers": [{"name": "kube-flannel", "args": ["--kube-subnet-mgr"]}]})
    await asyncio.sleep(30)
    assert "FLANNEL" not in await sh(cluster, "iptables-save -t nat | grep -e -A")
    # The bridge plugin takes over, unless its configuration says otherwise.
    await web_pod(cluster, "first")
    by_bridge = await masquerading()
    assert "CNI-" in by_bridge
    assert await cluster.diagnose() == []
    conf = json.loads(await flannel.exec("cat", "/etc/kube-flannel/cni-conf.json"))
    conf["plugins"][0]["delegate"]["ipMasq"] = False
    await flannel.restart("kube-flannel-cfg", {"cni-conf.json": json.dumps(conf)})
    assert await reaches(cluster, await web_pod(cluster, "second"))
    assert await masquerading() == by_bridge
    api = (await cluster.get("service/kubernetes"))["spec"]["clusterIP"]
    assert (await cluster.trace("first", f"{api}:443")).delivered
    for target in (f"{api}:443", "172.17.4.1:53", "client-0", "client-0:22"):
        assert "without --ip-masq" in str(await cluster.trace("second", target)), target
    (finding,) = await cluster.diagnose()
    assert "not masqueraded" in finding.cause
    assert "Add --ip-masq" in finding.remedy
    # Other faults keep their causes.
    second = (await cluster.get("pod/second"))["status"]["podIP"]
    assert "--ip-masq" not in (await cluster.trace("client-0", second)).cause
    node = (await cluster.get("node/node-1"))["status"]["addresses"][0]["address"]
    await sh(cluster, f"ip route add {second} via {node}", "client-0")
    for target in ("node-0:81", "client-0:81"):
        assert "Nothing listens" in str(await cluster.trace("second", target)), target
    await sh(cluster, "iptables -I FORWARD -p tcp -j DROP")
    assert "-j DROP" in str(await cluster.trace("first", f"{api}:443"))
    await sh(cluster, "iptables -D FORWARD -p tcp -j DROP")
    await flannel.edit({"containers": [{"name": "kube-flannel", "args": ["-ip-masq=true"]}]})
    await asyncio.sleep(30)
    assert "flanneld masq" in await masquerading()
    assert await cluster.diagnose() == []
    assert await flannel.warnings() == ""


@pytest.mark.podwire(time="virtual", dns=False, file=Path(__file__).with_name("like-kind.yaml"))
async def test_older_pods_keep_the_api_server_when_the_mtu_shrinks(
    podwire_cluster: Cluster,
) -> None:
    cluster, flannel = podwire_cluster, Daemon(podwire_cluster, "kube-flannel-ds", "kube-flannel")
    main = {"name": "main", "image": "nicolaka/netshoot", "command": ["sleep", "9999"]}
    spec = {"nodeName": "node-1", "containers": [main]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "old"}, "spec": spec}
    )
    await cluster.wait("pod/old")
    text = json.dumps({"Network": "10.244.0.0/16", "Backend": {"Type": "vxlan"}})
    await flannel.restart("kube-flannel-cfg", {"net-conf.json": text})
    await web_pod(cluster, "new")
    assert "mtu 1450" in await sh(cluster, "ip link show cni0")
    assert "mtu 1500" in await sh(cluster, "ip link show eth0", "old")
    assert "gitVersion" in await sh(cluster, "curl -sSk -m3 https://10.96.0.1/version", "old")
    assert await cluster.diagnose() == []
