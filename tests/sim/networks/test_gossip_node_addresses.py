"""Packets for the nodes' own addresses take gossip's detours."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster
from podwire.agents.gossip.core.membership import Membership
from podwire.emulator.net.addr import bracketed
from tests.support.builders import SLEEP, pod, service

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", seed=1)]

AGNHOST = "registry.k8s.io/e2e-test-images/agnhost:2.47"
NETSHOOT = "nicolaka/netshoot"
NOT_REROUTING = {"type": "gossip", "rerouteNodeTraffic": False}
DEADLINE_S = 60
RECOVERY_S = 0.8
# After the start-up grace period.
SETTLED_S = 10
STRICT = "sysctl -w net.ipv4.conf.all.rp_filter=1"
STATE = "ip rule; ip -6 rule; ip route show table all | grep 'table 794'; iptables-save | grep GOSS"

# The client, and its command.  Clients are on node-0, and servers on node-3.
ACCESS = {
    "pod to pod": ("client", "{get}{web_pod}:8080"),
    "pod to Service": ("client", "{get}{web}"),
    "pod to a Service's name": ("client", "{get}web"),
    "DNS from the far node": ("far-client", "nslookup web.default.svc.cluster.local"),
    "pod to a headless Service": ("client", "{get}headless:8080"),
    "node to pod": ("node-0", "{get}{web_pod}:8080"),
    "node to Service": ("node-0", "{get}{web}"),
    "hostNetwork pod to pod": ("host-client", "{get}{web_pod}:8080"),
    "NodePort with a remote endpoint": ("client-0", "{get}{near}:30080"),
    "pod to its node's NodePort": ("client", "{get}{near}:30080"),
    "pod to LoadBalancer": ("client", "{get}{balancer}"),
    "client to LoadBalancer": ("client-0", "{get}{balancer}"),
    "Ingress": ("client", "{get}{ingress} -H 'Host: shop.test'"),
    "pod to the far node's address": ("client", "{get}{far}:9090"),
    "pod to the far NodePort": ("client", "{get}{far}:30080"),
    "pod to the far hostPort": ("client", "{get}{far}:8088"),
    "Service with a hostNetwork endpoint": ("client", "{get}{host}"),
    "NodePort with a hostNetwork endpoint": ("client-0", "{get}{near}:30090"),
    "hostNetwork pod to hostNetwork pod": ("host-client", "{get}{far}:9090"),
    "node to a Service with a hostNetwork endpoint": ("node-0", "{get}{host}"),
    "far NodePort with an endpoint on a third node": ("node-0", "{get}{far}:30070"),
    "pod to the far NodePort with the policy Local": ("client", "{get}{far}:30060"),
    "node to the far NodePort with the policy Local": ("node-0", "{get}{far}:30060"),
    "pod to LoadBalancer with a hostNetwork endpoint": ("client", "{get}{host_balancer}"),
    "client to LoadBalancer with a hostNetwork endpoint": ("client-0", "{get}{host_balancer}"),
    "node to the far hostPort": ("node-0", "{get}{far}:8088"),
    "ping between the nodes": ("node-0", "ping -c1 -W1 {far_ip}"),
    "serf query": ("node-0", "serf query -timeout=3s uptime | grep \"Ack from 'node-3'\""),
    "kubectl exec": ("node-0", "kubectl exec far-client -- hostname | grep far-client"),
    "kubectl logs": ("node-0", "kubectl logs web | grep 'Started HTTP server'"),
    "kubectl port-forward": (
        "node-0",
        "timeout 5 kubectl port-forward web 7000:8080 & "
        "until ss -Hltn sport = :7000 | grep -q . || ! kill -0 $!; do sleep 0.1; done; "
        "{get}127.0.0.1:7000",
    ),
}


def ring(nodes: int, topology: Any = "ring", network: Any = "gossip") -> Cluster:
    return Cluster({"network": network}, nodes=nodes, topology=topology, dns=False, time="virtual")


def mesh(nodes: int, network: Any = "gossip", **file: Any) -> Cluster:
    return Cluster({"network": network, **file}, nodes=nodes, dns=False, time="virtual")


async def sh(cluster: Cluster, where: str, script: str) -> str:
    return (await cluster.exec(where, "sh", "-c", script, check=True)).stdout


async def address_of(cluster: Cluster, node: str) -> str:
    addresses = (await cluster.get(f"node/{node}"))["status"]["addresses"]
    return next(each["address"] for each in addresses if each["type"] == "InternalIP")


async def pings(cluster: Cluster, source: str, node: str) -> bool:
    address = cluster.node(node).address
    return (await cluster.exec(source, "ping", "-c1", "-W1", address)).exit_code == 0


async def until(condition: Callable[[], Awaitable[object]]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not await condition():
            await asyncio.sleep(0.2)


async def until_detour(cluster: Cluster, one: int, other: int) -> None:
    """Wait until the pods of two nodes take a detour in both directions."""

    async def is_reached() -> bool:
        for source, target in ((one, other), (other, one)):
            subnet = (await cluster.get(f"node/node-{target}"))["spec"]["podCIDR"]
            routes = await cluster.node(f"node-{source}").routes()
            if all(e.prefix != subnet or e.via == f"node-{target}" for e in routes):
                return False
        return True

    await until(is_reached)


def server(name: str, node: str, port: int, **fields: Any) -> dict[str, Any]:
    args = ("netexec", f"--http-port={port}", "--udp-port=-1")
    return pod(name, node, image=AGNHOST, args=args, **fields)


async def deploy(cluster: Cluster) -> dict[str, str]:
    """Create the clients and servers of ``ACCESS``, and return the addresses for its commands."""
    host_port = {"ports": [{"containerPort": 8080, "hostPort": 8088}]}
    pods = [
        pod("client", "node-0", image=NETSHOOT, command=SLEEP),
        pod("far-client", "node-3", image=NETSHOOT, command=SLEEP),
        pod("host-client", "node-0", image=NETSHOOT, command=SLEEP, hostNetwork=True),
        server("web", "node-3", 8080, container=host_port),
        server("host", "node-3", 9090, hostNetwork=True),
        server("third", "node-1", 8080),
    ]
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    ingress = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": "shop"},
        "spec": {"rules": [{"host": "shop.test", "http": {"paths": paths}}]},
    }
    local = {"type": "NodePort", "externalTrafficPolicy": "Local"}
    services = [
        service("web", target_port=8080, node_port=30080, type="LoadBalancer"),
        service("host", target_port=9090, node_port=30090, type="LoadBalancer"),
        service("local", "web", target_port=8080, node_port=30060, **local),
        service("third", target_port=8080, node_port=30070, type="NodePort"),
        service("headless", "web", port=8080, clusterIP="None"),
    ]
    await cluster.apply([*pods, *services, ingress])
    for each in pods:
        await cluster.wait(f"pod/{each['metadata']['name']}")

    async def balancer_of(name: str) -> str:
        async def entries() -> Any:
            status = (await cluster.get(name)).get("status", {})
            return status.get("loadBalancer", {}).get("ingress")

        await until(entries)
        return (await entries())[0]["ip"]

    addresses = {
        "near": await address_of(cluster, "node-0"),
        "far": await address_of(cluster, "node-3"),
        "web_pod": (await cluster.get("pod/web"))["status"]["podIP"],
        "web": (await cluster.get("service/web"))["spec"]["clusterIP"],
        "host": (await cluster.get("service/host"))["spec"]["clusterIP"],
        "balancer": await balancer_of("service/web"),
        "host_balancer": await balancer_of("service/host"),
        "ingress": await balancer_of("ingress/shop"),
    }
    names = {name: bracketed(address) for name, address in addresses.items()}
    names["far_ip"] = addresses["far"]
    names["get"] = "curl -gfsS -m 2 http://"

    async def is_ingress_ready() -> bool:
        client, command = ACCESS["Ingress"]
        return (await cluster.exec(client, "sh", "-c", command.format(**names))).exit_code == 0

    await until(is_ingress_ready)
    return names


async def assert_all_access_works(cluster: Cluster, names: dict[str, str]) -> None:
    results = {
        kind: await cluster.exec(client, "sh", "-c", command.format(**names))
        for kind, (client, command) in ACCESS.items()
    }
    assert {kind: each.stderr for kind, each in results.items() if each.exit_code} == {}
    for client in ("client", "host-client"):
        seen = await sh(cluster, client, "{get}{far}:9090/clientip".format(**names))
        assert seen.rpartition(":")[0] == names["near"]
    # kube-proxy masquerades this connection.
    seen = await sh(cluster, "client-0", "{get}{near}:30090/clientip".format(**names))
    assert seen.rpartition(":")[0] == names["near"]


@pytest.mark.parametrize(
    ("shape", "family", "proxy"),
    [
        ("ring", "ipv4", "iptables"),
        ("ring", "ipv6", "iptables"),
        ("ring", "dual", "nftables"),
        ("cut", "ipv4", "iptables"),
        ("cut", "ipv6", "iptables"),
        ("cut", "dual", "nftables"),
    ],
)
@pytest.mark.thorough("*-dual-nftables", "cut-ipv6-iptables")
async def test_every_kind_of_access_takes_the_detour(shape: str, family: str, proxy: str) -> None:
    file = {"network": "gossip", "kubeProxy": {"mode": proxy}, "ipFamily": family}
    layout: dict[str, Any] = {"nodes": 6, "topology": "ring"} if shape == "ring" else {"nodes": 4}
    async with (
        Cluster(file, clients=1, time="virtual", **layout) as cluster,
        contextlib.AsyncExitStack() as faults,
    ):
        for node in cluster.nodes:
            await sh(cluster, node, STRICT)
        names = await deploy(cluster)
        if shape == "cut":
            await faults.enter_async_context(cluster.cut("node-0", "node-3"))
            await until_detour(cluster, 0, 3)
        await assert_all_access_works(cluster, names)
        # Machines have an IPv4 address in every cluster.
        assert await pings(cluster, "node-0", "node-3")
        causes = [each.cause.partition(",")[0] for each in await cluster.diagnose()]
        assert causes == (["The link between node-0 and node-3 is cut"] if shape == "cut" else [])


async def test_a_cut_that_names_one_node_isolates_it() -> None:
    async with mesh(3) as cluster, cluster.cut("node-2"):
        # That is longer than any detour takes, and than the others need to declare it failed.
        for source, target in (("node-0", "node-2"), ("node-2", "node-1")):
            address = cluster.node(target).address
            assert " 0 received" in (await cluster.exec(source, "ping", "-c30", address)).stdout
        assert await pings(cluster, "node-0", "node-1")


async def start_pings(cluster: Cluster, source: str, target: str) -> asyncio.Task[float]:
    """Start a flow; its task returns for how many seconds packets were lost."""

    async def flow() -> float:
        command = ("ping", "-q", "-c", "160", "-i", "0.05", "-W1", target)
        summary = (await cluster.exec(source, *command)).stdout
        return (160 - int(summary.partition(" received")[0].split()[-1])) * 0.05

    task = asyncio.create_task(flow())
    # The daemon notices a new flow with its next probe.
    await asyncio.sleep(2)
    return task


@pytest.mark.parametrize(("family", "client"), [("ipv4", "node-0"), ("ipv6", "client")])
async def test_a_flow_to_a_nodes_address_reveals_a_cut(family: str, client: str) -> None:
    async with mesh(6, ipFamily=family) as cluster:
        await cluster.apply(pod("client", "node-0", image=NETSHOOT, command=SLEEP))
        await cluster.wait("pod/client")
        await asyncio.sleep(SETTLED_S)
        flow = await start_pings(cluster, client, await address_of(cluster, "node-3"))
        async with cluster.cut("node-0", "node-3"):
            assert 0 < await flow <= RECOVERY_S


async def test_a_flow_that_began_while_its_node_was_failed_reveals_a_cut() -> None:
    async with mesh(6) as cluster:
        near, far = cluster.node("node-0"), cluster.node("node-3").address
        async with cluster.hang("node-3/gossip"):
            await cluster.until(lambda: near.sessions("node-3"), lambda s: s[0].state == "failed")
            command = ("ping", "-q", "-w", str(DEADLINE_S), "-i", "0.05", far)
            flow = asyncio.create_task(cluster.exec("node-0", *command))
            # The daemon examines the flow's entry in conntrack with its next probe.
            await asyncio.sleep(2)
        await asyncio.sleep(DEADLINE_S / 2)
        async with cluster.cut("node-0", "node-3"):
            counts = re.search(r"(\d+) packets transmitted, (\d+)", (await flow).stdout)
        assert counts
        assert 0 < (int(counts[1]) - int(counts[2])) * 0.05 <= RECOVERY_S


async def test_an_idle_cluster_has_no_node_traffic_to_watch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The kubelets and MetalLB's speakers keep sending, which must not make a link look busy."""
    observed: set[str] = set()
    async with Cluster(network="gossip", nodes=3, clients=1, time="virtual") as cluster:
        await cluster.apply([pod("web", "node-1"), service("web", type="LoadBalancer")])
        await until(lambda: sh(cluster, "node-0", "journalctl -u speaker | grep NodeJoin || true"))
        await asyncio.sleep(SETTLED_S)
        monkeypatch.setattr(
            Membership, "observe_traffic", lambda _, counters, **__: observed.update(counters)
        )
        await asyncio.sleep(DEADLINE_S)
        assert observed == set()
        await sh(cluster, "node-0", f"ping -c3 {cluster.node('node-2').address}")
        assert observed == {"node-0", "node-2"}


@pytest.mark.parametrize("fault", ["cut 0 1", "cut 1 2", "crash 1"])
async def test_a_flow_to_a_far_address_soon_recovers(fault: str) -> None:
    kind, *numbers = fault.split()
    async with ring(5) as cluster:
        await asyncio.sleep(SETTLED_S)
        flow = await start_pings(cluster, "node-0", cluster.node("node-2").address)
        async with getattr(cluster, kind)(*(f"node-{each}" for each in numbers)):
            assert 0 < await flow <= RECOVERY_S


@pytest.mark.parametrize("family", ["ipv4", "ipv6"])
async def test_a_transfer_to_a_nodes_address_reveals_an_mtu_black_hole(family: str) -> None:
    async with mesh(3, ipFamily=family) as cluster, cluster.impair("node-0", "node-2", mtu=1400):
        far = await address_of(cluster, "node-2")
        receiver = asyncio.create_task(sh(cluster, "node-2", f"nc -l {far} 5000 | wc -c"))
        await until(lambda: sh(cluster, "node-2", "ss -Hltn sport = :5000"))
        async with asyncio.timeout(8):
            await sh(cluster, "node-0", f"head -c 100000 /dev/zero | nc -N {far} 5000")
            assert (await receiver).strip() == "100000"


async def test_a_flow_between_node_addresses_does_not_hide_a_blocked_tunnel() -> None:
    async with mesh(3) as cluster:
        near, far = (cluster.node(name).address for name in ("node-0", "node-2"))
        await asyncio.sleep(SETTLED_S)
        flow = await start_pings(cluster, "node-0", far)
        await sh(cluster, "node-2", f"iptables -t raw -I PREROUTING -s {near} -p 4 -j DROP")
        assert (await cluster.exec("node-0", "ping", "-c45", "-i0.1", "10.244.2.0")).exit_code == 0
        await flow


async def test_without_rerouting_only_the_ends_of_a_cut_link_lose_each_other() -> None:
    async with ring(6, network=NOT_REROUTING) as cluster, cluster.cut("node-1", "node-2"):
        await until_detour(cluster, 1, 2)
        await until_detour(cluster, 0, 2)
        pairs = itertools.combinations(cluster.nodes, 2)
        assert [pair for pair in pairs if not await pings(cluster, *pair)] == [("node-1", "node-2")]


async def test_without_rerouting_a_relay_passes_packets_around_its_own_cut_link() -> None:
    triangle_with_tail = {"text": "nodes 4\nlink 0 1\nlink 1 2\nlink 1 3\nlink 2 3"}
    async with (
        ring(4, triangle_with_tail, NOT_REROUTING) as cluster,
        cluster.cut("node-1", "node-3"),
    ):
        await until_detour(cluster, 1, 3)
        assert await pings(cluster, "node-0", "node-3")
        assert not await pings(cluster, "node-1", "node-3")


async def test_without_rerouting_a_cut_of_a_mesh_installs_nothing() -> None:
    async with mesh(3, NOT_REROUTING) as cluster:
        before = await sh(cluster, "node-0", STATE)
        async with cluster.cut("node-0", "node-2"):
            await until_detour(cluster, 0, 2)
            assert not await pings(cluster, "node-0", "node-2")
            assert await sh(cluster, "node-0", STATE) == before


@pytest.mark.parametrize("family", ["ipv4", "ipv6"])
async def test_probes_stay_direct_and_a_heal_removes_everything(family: str) -> None:
    script = f"{STATE}; sysctl net.ipv4.conf.eth0.rp_filter"
    async with mesh(3, ipFamily=family) as cluster:
        for node in cluster.nodes:
            await sh(cluster, node, STRICT)
        before = [await sh(cluster, node, script) for node in cluster.nodes]
        assert "794" not in before[0]
        async with cluster.cut("node-0", "node-2"):
            await until_detour(cluster, 0, 2)
            # A probe that took the detour would end it.  The neighbor entries expire meanwhile.
            far = cluster.node("node-2").address
            assert " 0% packet loss" in await sh(cluster, "node-0", f"ping -q -c 90 {far}")
            assert (await cluster.exec("node-0", "nc", "-z", "-w2", far, "7946")).exit_code

        async def is_restored() -> bool:
            return [await sh(cluster, node, script) for node in cluster.nodes] == before

        await until(is_restored)


async def test_a_blocked_tunnel_is_not_tested_through_the_detour() -> None:
    async with mesh(3) as cluster:
        near, far = (cluster.node(name).address for name in ("node-0", "node-2"))
        await sh(cluster, "node-2", f"iptables -I INPUT -i eth0 -s {near} -p 4 -j DROP")
        await cluster.exec("node-0", "ping", "-c", "50", "-i", "0.1", "10.244.2.0")
        await until_detour(cluster, 0, 2)
        for _ in range(20):
            assert "table 7946" in await sh(cluster, "node-0", f"ip route get {far}")
            assert " 0% packet loss" in await sh(cluster, "node-0", "ping -c2 10.244.2.0")


@pytest.mark.parametrize("family", ["ipv4", "ipv6"])
async def test_a_transfer_adapts_to_the_mtu_of_a_detour(family: str) -> None:
    async with mesh(3, ipFamily=family) as cluster:
        far = await address_of(cluster, "node-2")
        receiver = asyncio.create_task(sh(cluster, "node-2", f"nc -l {far} 5000 | wc -c"))
        block = "head -c 100000 /dev/zero"
        wait = "until [ -e /tmp/go ]; do sleep 1; done"
        await until(lambda: sh(cluster, "node-2", "ss -Hltn sport = :5000"))
        script = f"({block}; touch /tmp/sent; {wait}; {block}) | nc -N {far} 5000"
        sender = asyncio.create_task(sh(cluster, "node-0", script))
        await until(lambda: sh(cluster, "node-0", "ls /tmp | grep sent || true"))
        async with cluster.cut("node-0", "node-2"):
            await until_detour(cluster, 0, 2)
            await sh(cluster, "node-0", "touch /tmp/go")
            async with asyncio.timeout(DEADLINE_S):
                assert (await asyncio.gather(receiver, sender))[0].strip() == "200000"

            listen = f"timeout 5 nc -u -l {far} 5001 | wc -c"
            receiver = asyncio.create_task(sh(cluster, "node-2", listen))
            await until(lambda: sh(cluster, "node-2", "ss -Hlun sport = :5001"))
            await sh(cluster, "node-0", f"head -c 8000 /dev/zero | nc -u -w1 {far} 5001")
            assert (await receiver).strip() == "8000"


@pytest.mark.parametrize("shared", ["controlPlane", "etcd"])
@pytest.mark.thorough("etcd")
async def test_a_server_at_a_nodes_address_is_not_relayed(shared: str) -> None:
    async with (
        mesh(4, **{shared: {"ip": "172.17.4.201"}}) as cluster,
        cluster.cut("node-2", "node-0"),
        cluster.cut("node-2", "node-3"),
    ):
        await until_detour(cluster, 0, 2)
        await until_detour(cluster, 2, 3)
        assert await pings(cluster, "node-2", "node-3")
        for source, target in itertools.permutations(("node-0", "node-2")):
            route = await sh(cluster, source, f"ip route get {cluster.node(target).address}")
            assert "dev eth0" in route


async def test_a_relay_without_the_routes_delivers_over_its_direct_link() -> None:
    """In a mesh, a node with ``rerouteNodeTraffic: false`` has none."""
    async with ring(4, topology="line") as cluster:
        await sh(cluster, "node-1", "iptables -t raw -F GOSSIP-NODE-RELAY")
        await sh(cluster, "node-1", "ip rule del pref 32002 && ip rule del pref 32003")
        assert await pings(cluster, "node-0", "node-2")
        lost = await cluster.exec("node-0", "ping", "-c1", "-W9", cluster.node("node-3").address)
        assert lost.exit_code
        assert "Time to live exceeded" not in lost.stdout


async def test_a_host_route_of_another_program_has_precedence() -> None:
    async with ring(4) as cluster:
        far, relay = (cluster.node(name).address for name in ("node-2", "node-3"))
        await sh(cluster, "node-0", f"ip route add {far} via {relay} dev eth0")
        assert f"via {relay} dev eth0" in await sh(cluster, "node-0", f"ip route get {far}")


async def test_damage_is_reported_and_a_restart_repairs_it() -> None:
    damages = (
        "ip rule del pref 32003",
        "ip route flush table 7946",
        "iptables -t mangle -F",
        "iptables -t raw -F; iptables -t raw -X",
        "ip link del tunl0",
    )
    async with ring(4) as cluster:
        before = sorted((await sh(cluster, "node-0", STATE)).splitlines())

        async def is_repaired() -> bool:
            return sorted((await sh(cluster, "node-0", STATE)).splitlines()) == before

        for damage in damages:
            await sh(cluster, "node-0", damage)
            findings = await cluster.diagnose()
            assert any("systemctl restart gossip" in str(each) for each in findings), damage
            await sh(cluster, "node-0", "systemctl restart gossip")
            await until(is_repaired)
            assert await pings(cluster, "node-0", "node-2"), damage


async def test_the_routes_follow_a_crash_and_a_removal() -> None:
    async with ring(5) as cluster:
        async with cluster.crash("node-1"):
            await until(lambda: pings(cluster, "node-0", "node-2"))
        await until(lambda: pings(cluster, "node-1", "node-3"))
        removed = cluster.node("node-3").address
        await cluster.remove_node("node-3")

        async def is_forgotten() -> bool:
            return removed not in await sh(cluster, "node-0", "ip route show table all")

        await until(is_forgotten)


async def tunnel_state(cluster: Cluster, device: str) -> list[str]:
    """Return the addresses, routes, neighbors and FDB entries of a tunnel on node-0."""
    script = (
        f"(ip -o addr; ip route show table all; ip -6 route show table all; ip -6 neigh; "
        f"bridge fdb) | grep {device} || true"
    )
    return sorted((await sh(cluster, "node-0", script)).splitlines())


@pytest.mark.parametrize(
    ("family", "device"),
    [("ipv4", "tunl0"), ("ipv6", "gossip-v6"), ("dual", "tunl0"), ("dual", "gossip-v6")],
)
@pytest.mark.thorough("dual-*")
async def test_the_routes_return_when_a_tunnel_comes_up_again(family: str, device: str) -> None:
    file = {"network": "gossip", "ipFamily": family}
    async with Cluster(file, nodes=5, topology="ring", dns=False, time="virtual") as cluster:
        before = await tunnel_state(cluster, device)
        assert all(f"table {table}" in str(before) for table in (7946, 7947))
        await sh(cluster, "node-0", f"ip link set {device} down; ip link set {device} up")
        async with asyncio.timeout(0.5):
            await until(lambda: has_tunnel_state(cluster, device, before))
        assert await pings(cluster, "node-0", "node-2")
        assert await cluster.diagnose() == []


async def has_tunnel_state(cluster: Cluster, device: str, state: list[str]) -> bool:
    return await tunnel_state(cluster, device) == state


@pytest.mark.parametrize(("family", "device"), [("ipv4", "tunl0"), ("ipv6", "gossip-v6")])
async def test_a_tunnel_stays_down_and_then_gets_the_current_routes(
    family: str, device: str
) -> None:
    async with mesh(4, ipFamily=family) as cluster:
        await sh(cluster, "node-0", f"ip link set {device} down")
        async with cluster.cut("node-0", "node-3"):
            node = cluster.node("node-0")
            await cluster.until(lambda: node.sessions("node-3"), lambda found: found[0].via)
            assert "state DOWN" in await sh(cluster, "node-0", f"ip link show {device}")
            assert not await pings(cluster, "node-0", "node-3")
            await sh(cluster, "node-0", f"ip link set {device} up")
            async with asyncio.timeout(2):
                await until(lambda: pings(cluster, "node-0", "node-3"))


async def test_a_hanging_daemon_restores_the_routes_when_it_resumes() -> None:
    async with mesh(3) as cluster:
        before = await tunnel_state(cluster, "tunl0")
        async with cluster.hang("node-0/gossip"):
            await sh(cluster, "node-0", "ip link set tunl0 down; ip link set tunl0 up; sleep 1")
            assert "proto gossip" not in str(await tunnel_state(cluster, "tunl0"))
        await until(lambda: has_tunnel_state(cluster, "tunl0", before))
