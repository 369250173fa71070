"""Whole clusters with IPv6: nodes, flannel, gossip and the CNI plugins."""

from __future__ import annotations

import asyncio
import json
import re
from typing import TYPE_CHECKING, Any

import pytest

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from podwire import Cluster

pytestmark = pytest.mark.slow
PAGE = "Welcome to nginx"
DEADLINE_S = 120


async def expect(cluster: Cluster, where: str, script: str, pattern: str) -> str:
    """Repeat a command until its output matches."""
    for _ in range(DEADLINE_S):
        done = await cluster.exec(where, "sh", "-c", script)
        if re.search(pattern, output := done.stdout + done.stderr):
            return output
        await asyncio.sleep(1)
    pytest.fail(f"{where}: {script}: no {pattern!r} in:\n{output}")


async def start_pods(cluster: Cluster) -> list[str]:
    """Start ``web`` with a host port and a Service on node-1, and ``probe`` on node-0."""

    def manifest(kind: str, name: str, **spec: Any) -> dict[str, Any]:
        metadata = {"name": name, "labels": {"app": name}}
        return {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}

    server = {"name": "c", "image": "nginx", "ports": [{"containerPort": 80, "hostPort": 8088}]}
    client = {"name": "c", "image": "nicolaka/netshoot", "command": ["sleep", "86400"]}
    await cluster.apply(manifest("Pod", "web", nodeName="node-1", containers=[server]))
    await cluster.apply(manifest("Pod", "probe", nodeName="node-0", containers=[client]))
    service = {"selector": {"app": "web"}, "ports": [{"port": 80}], "type": "LoadBalancer"}
    await cluster.apply(manifest("Service", "web", ipFamilyPolicy="PreferDualStack", **service))
    await cluster.wait("pod/web")
    await cluster.wait("pod/probe")
    return [each["ip"] for each in (await cluster.get("pod/web"))["status"]["podIPs"]]


def url(ip: str, port: int = 80) -> str:
    return f"http://[{ip}]:{port}" if ":" in ip else f"http://{ip}:{port}"


async def check_paths(cluster: Cluster, ips: list[str]) -> None:
    """Check the paths that every network must provide, in each family."""
    service = (await cluster.get("service/web"))["spec"]
    node = (await cluster.get("node/node-1"))["status"]["addresses"]
    node_ips = [each["address"] for each in node if each["type"] == "InternalIP"]
    for pod_ip, cluster_ip, node_ip in zip(ips, service["clusterIPs"], node_ips, strict=True):
        await expect(cluster, "probe", f"ping -c 1 -W 1 {pod_ip}", "1 received")
        for where in ("probe", "node-0"):
            await expect(cluster, where, f"curl -sm 2 {url(pod_ip)}", PAGE)
            await expect(cluster, where, f"curl -sm 2 {url(cluster_ip)}", PAGE)
        for port in (8088, service["ports"][0]["nodePort"]):
            await expect(cluster, "client-0", f"curl -sm 2 {url(node_ip, port)}", PAGE)
    for each in (await cluster.get("service/web"))["status"]["loadBalancer"]["ingress"]:
        await expect(cluster, "client-0", f"curl -sm 2 {url(each['ip'])}", PAGE)
    await expect(cluster, "probe", "curl -sm 2 web", PAGE)
    # The client has no route to pods, so replies need masquerading.
    await expect(cluster, "probe", "ping -6 -c 1 -W 1 client-0", r"fd00:.*:10\b(.|\n)*1 received")
    ca = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
    api = (await cluster.get("service/kubernetes"))["spec"]["clusterIP"]
    version = url(api, 443).replace("http", "https") + "/version"
    await expect(cluster, "probe", f"curl -sSm 2 --cacert {ca} {version}", "gitVersion")
    assert await cluster.diagnose() == []


def run(
    directory: Path, file: dict[str, Any], test: Callable[[Cluster, list[str]], Awaitable[None]]
) -> None:
    path = directory / "cluster.yaml"
    path.write_text(json.dumps({"nodes": 2, "clients": 1, **file}))

    async def main() -> None:
        async with podwire.Cluster(path, time="virtual") as cluster:
            ips = await start_pods(cluster)
            await check_paths(cluster, ips)
            await test(cluster, ips)

    podwire.run(main, time="virtual")


def test_flannel_with_vxlan_in_both_families(tmp_path: Path) -> None:
    async def test(cluster: Cluster, ips: list[str]) -> None:
        assert [ip.split(":")[0].split(".")[0] for ip in ips] == ["10", "fd00"]
        assert ips[1].startswith("fd00:10:244:3b::")
        await expect(
            cluster,
            "node-1",
            "cat /run/flannel/subnet.env",
            "^FLANNEL_NETWORK=10.2.0.0/16\nFLANNEL_SUBNET=10.2.59.1/24\n"
            "FLANNEL_IPV6_NETWORK=fd00:10:244::/56\nFLANNEL_IPV6_SUBNET=fd00:10:244:3b::1/64\n"
            "FLANNEL_MTU=1450\n",
        )
        route = "fd00:10:244:3b::/64 via fd00:10:244:3b:: dev flannel-v6.1 metric 1024 onlink"
        await expect(cluster, "node-0", "ip -6 route", route)
        await expect(cluster, "node-1", "ip addr show flannel-v6.1", r"mtu 1430(.|\n)*3b::/128")
        await expect(cluster, "node-0", "ip6tables -t nat -S FLANNEL-POSTRTG", "! -d ff00::/8")
        await expect(cluster, "probe", f"ping -c 1 -W 1 -M do -s 1400 {ips[1]}", "mtu[=:] ?1430")
        annotations = (await cluster.get("node/node-1"))["metadata"]["annotations"]
        assert annotations["flannel.alpha.coreos.com/public-ipv6"] == "fd00:172:17::4:202"

        await cluster.exec("node-0", "ip", "-6", "route", "del", "fd00:10:244:3b::/64")
        assert "fd00:10:244:3b::/64" in str(await cluster.diagnose())
        await cluster.exec("node-0", "ip", "link", "del", "flannel-v6.1")
        await cluster.exec("node-0", "systemctl", "restart", "flanneld")
        await expect(cluster, "probe", f"curl -sm 2 {url(ips[1])}", PAGE)
        async with cluster.crash("node-1"):
            pass
        await expect(cluster, "probe", f"curl -sm 2 {url(ips[1])}", PAGE)

    network = {"reservations": {"172.17.4.202": "10.2.59.0/24"}}
    run(tmp_path, {"ipFamily": "dual", "network": network, "systemPods": True}, test)


def test_flannel_with_direct_routes_and_ipv6_alone(tmp_path: Path) -> None:
    async def test(cluster: Cluster, ips: list[str]) -> None:
        assert len(ips) == 1
        await expect(cluster, "probe", "ip -4 -o addr | wc -l", "^1\n")
        await expect(cluster, "node-0", "cat /run/flannel/subnet.env", "^FLANNEL_IPV6_NETWORK=")
        await expect(cluster, "node-0", "ip -6 route", "::/64 via fd00:172:17::4:202 dev eth0")
        await expect(cluster, "node-0", "ip route | grep -c '^10\\.'", "^0\n")

    # As in kind, the API server has the address of a node.
    file: dict[str, Any] = {
        "network": {"backend": "host-gw"},
        "controlPlane": {"ip": "172.17.4.202"},
    }
    # Separate IPv4 subnets do not divide the IPv6 one.
    file["nodes"] = [{"ip": "172.17.5.9/24"}, {"ip": "172.17.4.202/24"}]
    run(tmp_path, {"ipFamily": "ipv6", **file}, test)


def test_routers_carry_both_families(tmp_path: Path) -> None:
    async def test(cluster: Cluster, ips: list[str]) -> None:
        far = "fd00:172:20:1::11"
        await expect(cluster, "node-0", f"ping -c 1 -W 1 {far}", "ttl=61")
        async with cluster.cut("tor-0", "spine-0"):
            await expect(cluster, "tor-0", f"ip -6 route get {far}", "via fd00:172:23:1:: ")
            await expect(cluster, "probe", f"curl -sm 2 {url(ips[0])}", PAGE)

    run(tmp_path, {"ipFamily": "dual", "racks": 2, "serviceCIDR": "fd00:10:96::/112"}, test)


@pytest.mark.thorough("dual")
@pytest.mark.parametrize("family", ["dual", "ipv6"])
def test_gossip_takes_detours_with_ipv6(family: str, tmp_path: Path) -> None:
    async def test(cluster: Cluster, ips: list[str]) -> None:
        assert ips[0].startswith("fd00:10:244:1::")
        tags = "podcidr=10.244.1.0/24,podcidr6=fd00:10:244:1::/64"
        await expect(cluster, "node-0", "serf members", tags)
        async with cluster.cut("node-0", "node-1"):
            await expect(cluster, "probe", f"ping -c 1 -W 1 {ips[0]}", "ttl=61")
        await expect(cluster, "probe", f"ping -c 1 -W 1 {ips[0]}", "ttl=62")
        await cluster.exec("node-0", "ip", "link", "del", "gossip-v6")
        await cluster.exec("node-0", "systemctl", "restart", "gossip")
        await expect(cluster, "probe", f"curl -sm 2 {url(ips[0])}", PAGE)

    file = {"network": "gossip", "nodes": 3, "serviceCIDR": "fd00:10:96::/112"}
    run(tmp_path, {"ipFamily": family, **file}, test)
