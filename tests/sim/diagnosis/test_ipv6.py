"""What ``diagnose`` and ``trace`` report about IPv6."""

from __future__ import annotations

import asyncio
import shlex
from typing import TYPE_CHECKING, Any

import pytest

from podwire import UsageError
from podwire.emulator.kube.client.resource import SERVICES
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import CONVERGENCE_S, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.usefixtures("small_dns")


async def set_scene(cluster: Cluster, *more: dict[str, Any]) -> str:
    """Start a client and a server on two nodes; return the server's IPv6 address."""
    client = pod("client", "node-0", image="busybox", command=["sleep", "9999"])
    both = service("both", "web", ipFamilyPolicy="PreferDualStack")
    await cluster.apply([client, pod("web", "node-1", image="traefik/whoami"), both, *more])
    async with asyncio.timeout(CONVERGENCE_S):
        while (await cluster.get("pod/client"))["status"]["phase"] != "Running" or (
            await cluster.exec("client", "wget", "-T1", "-qO-", "both")
        ).exit_code:
            await asyncio.sleep(1)
    await asyncio.sleep(3)  # of virtual time, for the other family
    addresses = (await cluster.get("pod/web"))["status"]["podIPs"]
    return next(each["ip"] for each in addresses if ":" in each["ip"])


async def repair(cluster: Cluster, remedy: str) -> None:
    """Run the commands with which a remedy ends."""
    for command in remedy.partition(": ")[2].split(" && "):
        words = shlex.split(command)
        at = words.index("--")
        await sh(cluster, words[at - 1], shlex.join(words[at + 1 :]))


@pytest.mark.thorough("calico-racks")
@pytest.mark.parametrize(
    "_",
    [
        pytest.param(0, marks=pytest.mark.podwire(nodes=2, time="virtual", **fields), id=name)
        for name, fields in {
            "flannel-ipv6": {"ip_family": "ipv6"},
            "gossip": {"ip_family": "dual", "network": "gossip"},
            "calico-ipv6": {"ip_family": "ipv6", "network": "calico"},
            "calico-racks": {"ip_family": "dual", "network": "calico", "racks": 2},
        }.items()
    ],
)
async def test_a_healthy_cluster_has_no_findings(podwire_cluster: Cluster, _: int) -> None:
    cluster = podwire_cluster
    address = await set_scene(cluster)
    assert await cluster.diagnose() == []
    for target in ("both:80", "http://both/", f"http://[{address}]/", address, "node-1"):
        traced = await cluster.trace("client", target, ip_version=6)
        assert traced.delivered, str(traced)
        assert not traced.cause
    assert (await cluster.trace_matrix(ip_version=6)).ok


@pytest.mark.podwire(nodes=2, time="virtual", ip_family="dual", network="gossip")
async def test_a_remedy_has_the_ip_version_of_the_tunnel(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await set_scene(cluster)
    rule = "OUTPUT -p udp -m udp --dport 8472 -j DROP"
    # The tunnel uses IPv4, so the equal rule for IPv6 is harmless.
    await sh(cluster, "node-0", f"ip6tables -I {rule} && iptables -I {rule}")

    traced = await cluster.trace("client", f"[{address}]:80")

    assert traced.remedy.endswith(f": podwire exec node-0 -- iptables -D {rule}")


@pytest.mark.podwire(nodes=1, clients=1, time="virtual", ip_family="ipv6", dns=False)
async def test_the_announcer_of_a_load_balancer_drops_neighbor_discovery(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply([pod("web", "node-0"), service("web", type="LoadBalancer")])
    await cluster.wait("pod/web")
    await cluster.wait("service/web", condition="served")
    await asyncio.sleep(30)  # of virtual time, until the unsolicited advertisements have ended
    address = (await cluster.get("service/web"))["status"]["loadBalancer"]["ingress"][0]["ip"]
    await sh(cluster, "node-0", "ip6tables -I INPUT -p icmpv6 -j DROP")
    await sh(cluster, "client-0", "ip -6 neigh flush dev eth0")

    traced = await cluster.trace("client-0", f"[{address}]:80")

    assert traced.cause.startswith("node-0's firewall drops ICMPv6 neighbor discovery")
    await repair(cluster, traced.remedy)
    assert (await cluster.trace("client-0", f"[{address}]:80")).delivered


@pytest.mark.podwire(nodes=2, time="virtual", ip_family="dual")
async def test_faults_of_one_family(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    address = await set_scene(cluster, service("old", "web"))
    assert await cluster.diagnose() == []
    assert f"[{address}]:80" in str(await cluster.trace("client", "both:80", ip_version=6))
    assert "fd00:" not in str(await cluster.trace("client", "both:80", ip_version=4))
    # The pod's MSS exceeds the MTU of the node's tunnel.
    assert (await cluster.trace("node-0", "both:80", ip_version=6)).delivered
    assert "is IPv4 only" in (await cluster.trace("client", "old:80", ip_version=6)).cause
    with pytest.raises(UsageError, match="is not an IPv4 address"):
        await cluster.trace("client", f"[{address}]:80", ip_version=4)
    with pytest.raises(UsageError, match=rf"write '\[{address}\]:80'"):
        await cluster.trace("client", f"{address}:80")

    subnet = address.rpartition(":")[0] + ":/64"
    for node, command, words in (
        ("node-1", "sysctl -w net.ipv6.conf.all.forwarding=0", "net.ipv6.conf.all.forwarding"),
        ("node-0", f"ip route del {subnet}", subnet),
        ("node-1", "ip6tables -I FORWARD -p tcp -j DROP", "firewall drops"),
        ("node-1", "ip6tables -I INPUT -p icmpv6 -j DROP; ip -6 neigh flush dev cni0", "ICMPv6"),
    ):
        await sh(cluster, node, command)
        traced = await cluster.trace("client", f"[{address}]:80")
        assert not traced.delivered
        assert words in traced.cause, str(traced)
        causes = [each.cause for each in await cluster.diagnose()]
        assert any(words in each and "IPv6" in each for each in causes), causes
        over_ipv4 = await cluster.trace("client", "both:80", ip_version=4)
        assert over_ipv4.delivered
        assert not over_ipv4.cause
        await repair(cluster, traced.remedy)
        await asyncio.sleep(5)
        assert (await cluster.trace("client", "both:80", ip_version=6)).delivered, traced.remedy


@pytest.mark.podwire(nodes=2, time="virtual", ip_family="dual", network="calico")
async def test_servers_and_policies_for_only_ipv4(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    old = pod("old", "node-1", image="busybox", command=["httpd", "-f", "-p", "0.0.0.0:80"])
    await set_scene(cluster, old)
    assert (await cluster.trace("client", "old:80")).delivered
    traced = await cluster.trace("client", "old:80", ip_version=6)
    assert "listens on 0.0.0.0 for IPv4 only" in traced.cause

    rule = {"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}
    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [rule]}
    head = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    await cluster.apply([{**head, "metadata": {"name": "all"}, "spec": spec}])
    await asyncio.sleep(5)
    assert (await cluster.trace("client", "both:80", ip_version=4)).delivered
    traced = await cluster.trace("client", "both:80", ip_version=6)
    assert "an IPv4 ipBlock matches no IPv6 address" in traced.cause
    assert '"from":[{"podSelector":{"matchLabels":{"app":"client"}}}]' in traced.remedy
    (found,) = await cluster.diagnose()
    assert "allows ingress from 0.0.0.0/0 but has no IPv6 ipBlock" in found.cause
    more = {**spec, "ingress": [{"from": [{"ipBlock": {"cidr": "::/0"}}]}]}
    await cluster.apply([{**head, "metadata": {"name": "more"}, "spec": more}])
    assert await cluster.diagnose() == []


@pytest.mark.podwire(nodes=2, time="virtual", ip_family="dual")
async def test_remedies_keep_a_tunnel_within_its_mtu(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    rule = "OUTPUT -p icmpv6 --icmpv6-type packet-too-big -j DROP"
    await sh(cluster, "node-0", f"ip6tables -I {rule}")
    for mtu, start in (
        (1430, "Let ICMPv6 pass: "),
        (1300, "Restore the MTU: "),
    ):
        await sh(cluster, "node-0", f"ip link set flannel-v6.1 mtu {mtu}")
        traced = await cluster.trace("client", "http://both/", ip_version=6)
        assert traced.remedy.startswith(start)
        for remedy in (traced.remedy, (await cluster.diagnose())[0].remedy):
            assert remedy.endswith("mtu 1430") == (mtu < 1430)
            assert ("ip6tables -D" in remedy) == (mtu == 1430)
    await sh(cluster, "node-0", "ip link set eth0 mtu 1400")
    found = await cluster.diagnose()
    assert any("eth0 allows at most 1330" in each.cause for each in found)
    assert not any("mtu 1430" in each.remedy or "IPv4" in each.cause for each in found)


@pytest.mark.podwire(nodes=2, time="virtual", ip_family="dual")
async def test_findings_name_their_family(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    rule = "INPUT -p udp --dport 8472 -j DROP"
    for tool, families in (("ip6tables", ["IPv6"]), ("iptables", ["IPv4", "IPv6"])):
        await sh(cluster, "node-0", f"{tool} -I {rule}")
        assert [each.cause[:4] for each in await cluster.diagnose()] == families
    await sh(cluster, "node-0", f"iptables -D {rule}; ip6tables -D {rule}")
    await sh(cluster, "node-0", "ip6tables -t nat -F")
    (found,) = await cluster.diagnose()
    assert found.cause.startswith("IPv6: node-0's table nat (ip6tables) lacks")
    await repair(cluster, found.remedy)
    # One device serves both families.
    veth = (await sh(cluster, "node-1", "ip -o link show master cni0")).split()[1].split("@")[0]
    await sh(cluster, "node-1", f"ip link set {veth} nomaster")
    causes = [each.cause for each in await cluster.diagnose() if veth in each.cause]
    assert len(causes) == 1
    assert "IPv" not in causes[0]


@pytest.mark.podwire(nodes=2, time="virtual", ip_family="dual")
async def test_services_whose_endpoints_have_one_family(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster, service("manual", selector=None, ipFamilyPolicy="RequireDualStack"))
    for target in ("kubernetes:443", "kube-dns.kube-system:53"):
        traced = await cluster.trace("client", target, ip_version=6)
        assert "only the cluster's primary family" in traced.cause
        assert traced.remedy == "Connect to it over IPv4."

    web = (await cluster.get("pod/web"))["status"]["podIP"]
    subsets = [{"addresses": [{"ip": web}], "ports": [{"port": 80}]}]
    head = {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "manual"}}
    await cluster.apply([{**head, "subsets": subsets}])
    api = cluster._api.client
    for policy, is_dual in (("PreferDualStack", True), ("SingleStack", False)):
        await api.patch(SERVICES, "default", "kubernetes", {"spec": {"ipFamilyPolicy": policy}})
        await asyncio.sleep(5)
        traced = await cluster.trace("client", "kubernetes:443", ip_version=6)
        assert ("no IPv6 endpoints" in traced.cause) == is_dual
        assert ("SingleStack" in traced.remedy) == is_dual
    traced = await cluster.trace("client", "manual:80", ip_version=6)
    assert "no IPv6 endpoints" in traced.cause
    assert [each.cause for each in await cluster.diagnose()] == [traced.cause]


@pytest.mark.podwire(nodes=1, time="virtual", ip_family="ipv6", dns=False)
async def test_a_readiness_probe_of_the_wrong_ip_family(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    server = {
        "command": ["httpd", "-f", "-p", "0.0.0.0:80"],
        "ports": [{"name": "http", "containerPort": 80}],
        "readinessProbe": {"tcpSocket": {"port": "http"}, "periodSeconds": 1},
    }
    await cluster.apply([pod("old", "node-0", image="busybox", container=server), service("old")])
    await asyncio.sleep(15)
    traced = await cluster.trace("node-0", "service/old:80")
    for found in (traced, (await cluster.diagnose())[0]):
        assert "refused), because the server listens on 0.0.0.0 for IPv4 only" in found.cause
        assert "[::]:80" in found.remedy


@pytest.mark.podwire(nodes=1, time="virtual", dns=False)
async def test_a_cluster_without_ipv6_rejects_it(podwire_cluster: Cluster) -> None:
    for target, message in (
        ("[fd00::1]:80", "needs a cluster with IPv6"),
        ("fe80::1%eth0", "has a scope"),
        ("[fe80::1%eth0]:80", "has a scope"),
        ("http://[fe80::1%25eth0]/", "has a scope"),
        ("fd00::1::2", "is not an IPv6 address such as"),
        ("[10.0.0.1]:80", "is not an IPv6 address such as"),
    ):
        with pytest.raises(UsageError, match=message):
            await podwire_cluster.trace("node-0", target)


@pytest.mark.podwire(time="virtual", nodes=2, network="flannel", ip_family="ipv6", dns=False)
async def test_the_node_ports_of_two_nodes_do_not_lower_each_others_path_mtu(
    podwire_cluster: Cluster,
) -> None:
    """A node learns the MTU of flannel-v6.1 for the address of the other, which its tunnel uses."""
    cluster = podwire_cluster
    for node in cluster.nodes:
        name = f"on-{node}"
        await cluster.apply([pod(name, node, app=name), service(name, name, type="NodePort")])
        await cluster.wait(f"service/{name}", "served")

    assert await cluster.diagnose() == []
