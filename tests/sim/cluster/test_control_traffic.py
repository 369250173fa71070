"""A default cluster, which starts on the shortcut, against one that is emulated from the start."""

from __future__ import annotations

import asyncio
import json
import random
import re
from typing import TYPE_CHECKING, Any, Final

import pytest

import podwire
from podwire.emulator.net.aio.shortcut import Shortcut
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire import Cluster

API_PORT: Final = 6443
CHAINS: Final = ("INPUT", "OUTPUT")
# By then, the kubelet has opened its connection for heartbeats.
FIRST_HEARTBEAT_S: Final = 15
# Longer than BGP's hold time, and than a node may be silent.
SETTLED_S: Final = 300
HOOKS: Final = (
    ("filter", "INPUT"),
    ("filter", "OUTPUT"),
    ("raw", "PREROUTING"),
    ("mangle", "POSTROUTING"),
)
ESTABLISHED: Final = "-m conntrack --ctstate ESTABLISHED -j ACCEPT"


def disturbance(rng: random.Random) -> str:
    """Return a script for a node, in which PEER and API stand for addresses."""
    target = rng.choice(("PEER", "API"))
    table, chain = rng.choice(HOOKS)
    side = "-s" if chain in ("INPUT", "PREROUTING") else "-d"
    match = rng.choice(("", f"{side} {target}", "-p tcp --syn", "-p tcp -m multiport --ports 179"))
    drop = f"iptables -t {table} -I {chain} {match} -j DROP"
    return rng.choice(
        [
            *(drop, drop, drop),
            f"iptables -I INPUT -j DROP; iptables -I INPUT {ESTABLISHED}",
            "iptables -I OUTPUT -p tcp -j REJECT --reject-with tcp-reset",
            "ip link set eth0 down",
            "ip addr flush dev eth0",
            "ip route flush dev eth0",
            f"ip route add {rng.choice(('blackhole', 'unreachable'))} {target}",
            f"ip rule add to {target} prohibit",
            f"ip neigh replace {target} lladdr 02:00:00:00:00:99 dev eth0",
            f"tc qdisc add dev eth0 root netem {rng.choice(('loss 100%', 'delay 200ms'))}",
            "ip link set eth0 mtu 1300",
            f"conntrack -F; iptables -I INPUT -j DROP; iptables -I INPUT {ESTABLISHED}",
        ]
    )


def on_both(scenario: Callable[[Cluster], Awaitable[Any]], **options: Any) -> Any:
    """Run a scenario with either setting, and return the result that they must share."""

    def run(traffic: Any) -> Any:
        async def main() -> Any:
            settings = {"nodes": 2, "network": "calico", "dns": False} | options
            async with podwire.Cluster(control_traffic=traffic, time="virtual", **settings) as each:
                return await scenario(each)

        return podwire.run(main, time="virtual", seed=1)

    found = run(None)
    assert found == run("emulated")
    return found


async def health(cluster: Cluster) -> dict[str, Any]:
    """Return whether each node is Ready, and whether its BGP session is up."""
    found: dict[str, Any] = {}
    for name in ("node-0", "node-1"):
        conditions = (await cluster.get(f"node/{name}"))["status"]["conditions"]
        (ready,) = (each["status"] for each in conditions if each["type"] == "Ready")
        sessions = await cluster.node(name).sessions()
        found[name] = ready, [each.up for each in sessions if each.protocol == "BGP"]
    return found


async def addresses(cluster: Cluster) -> dict[str, str]:
    """Return the addresses of node-1 and of the API server, without using a node."""
    peer = (await cluster.get("node/node-1"))["status"]["addresses"][0]["address"]
    api = (await cluster.get("endpoints/kubernetes"))["subsets"][0]["addresses"][0]["ip"]
    return {"PEER": peer, "API": api}


async def after(cluster: Cluster, script: str) -> dict[str, Any]:
    for name, address in (await addresses(cluster)).items():
        script = script.replace(name, address)
    await asyncio.sleep(FIRST_HEARTBEAT_S)
    await cluster.exec("node-0", "sh", "-ec", script, check=True)
    await asyncio.sleep(SETTLED_S)
    return await health(cluster)


API_IN_A_RACK: Final = {"racks": 2, "controlPlane": {"ip": "172.20.0.11"}}
HEALTHY: Final = {"node-0": ("True", [True]), "node-1": ("True", [True])}


@pytest.mark.thorough(*map(str, range(4, 40)))
@pytest.mark.parametrize("seed", range(40))
def test_a_disturbance_has_the_same_outcome(seed: int) -> None:
    script = disturbance(random.Random(seed))
    print(script)
    on_both(lambda cluster: after(cluster, script))


def test_a_node_without_its_link_is_not_ready() -> None:
    found = on_both(lambda cluster: after(cluster, "ip link set eth0 down"))
    assert found == {"node-0": ("Unknown", [False]), "node-1": ("True", [False])}


@pytest.mark.thorough("ipv6")
@pytest.mark.parametrize("family", ["ipv4", "ipv6"])
def test_a_firewall_that_admits_only_established_connections_breaks_none(family: str) -> None:
    tool = "iptables" if family == "ipv4" else "ip6tables"
    rules = (
        f"{tool} -I {chain} -p tcp {rule}" for chain in CHAINS for rule in ("-j DROP", ESTABLISHED)
    )
    script = "; ".join(rules)
    assert on_both(lambda cluster: after(cluster, script), ip_family=family) == HEALTHY


@pytest.mark.thorough("ipv6", "racks")
@pytest.mark.parametrize(
    "options",
    [{"network": "flannel"}, {"ip_family": "ipv6"}, {"file": API_IN_A_RACK}],
    ids=["flannel", "ipv6", "racks"],
)
def test_a_node_with_a_lowered_mtu_starts_and_stops_pods(options: dict[str, Any]) -> None:
    large = pod("large", "node-1")
    large["metadata"]["annotations"] = {"text": "x" * 3000}

    async def scenario(cluster: Cluster) -> None:
        async with cluster.mtu("node-1", 1400, may_miss=True), asyncio.timeout(10):
            await cluster.apply(large)
            await cluster.wait("pod/large")
            await cluster.delete("pod/large")
            await cluster.wait("pod/large", "delete")

    on_both(scenario, **options)


def test_the_first_capture_shows_open_connections() -> None:
    async def scenario(cluster: Cluster) -> Any:
        await asyncio.sleep(5)
        async with cluster.capture("node-0") as packets:
            await asyncio.sleep(SETTLED_S)
        ports = {min(each.src_port, each.dst_port) for each in packets if each.src_port}
        return ports, await health(cluster)

    async def with_tcpdump(cluster: Cluster) -> Any:
        await asyncio.sleep(5)
        dump = await cluster.exec("node-0", "timeout", "90", "tcpdump", "-ni", "eth0", "port 179")
        return set(re.findall(r"Flags \[(.+?)\]", dump.stdout))

    assert on_both(scenario) == ({179, 2379, API_PORT}, HEALTHY)
    assert on_both(with_tcpdump) == {".", "P."}


@pytest.mark.parametrize("command", ["ss -Htn state established", "conntrack -L"])
def test_the_first_command_lists_the_connections(command: str) -> None:
    async def scenario(cluster: Cluster) -> Any:
        listed = await cluster.exec("node-0", *command.split(), check=True)
        return set(re.findall(rf"[:=](179|2379|{API_PORT})\b", listed.stdout))

    assert on_both(scenario) == {"179", "2379", str(API_PORT)}


def test_a_machine_that_takes_over_the_address_of_a_peer_ends_the_session() -> None:
    async def scenario(cluster: Cluster) -> Any:
        peer = (await addresses(cluster))["PEER"]
        script = f"ip addr add {peer}/32 dev eth0; arping -U -c 1 -I eth0 {peer}"
        await cluster.exec("client-0", "sh", "-c", script)
        states = set()
        for _ in range(90):
            await asyncio.sleep(1)
            states.add((await health(cluster))["node-0"][1][0])
        return states

    assert False in on_both(scenario, clients=1)


@pytest.mark.parametrize(("traffic", "counts"), [("host", False), ("emulated", True)])
def test_only_emulated_counts_packets_from_the_start(traffic: Any, counts: bool) -> None:
    async def main() -> None:
        async with podwire.Cluster(
            nodes=1, dns=False, control_traffic=traffic, time="virtual"
        ) as cluster:
            shown = await cluster.exec("node-0", "ip", "-s", "-j", "link", "show", "eth0")
            assert (json.loads(shown.stdout)[0]["stats64"]["tx"]["packets"] > 0) is counts

    podwire.run(main, time="virtual", seed=1)


def test_the_session_of_an_added_node_moves_too() -> None:
    async def scenario(cluster: Cluster) -> Any:
        await cluster.add_node()
        return await after(cluster, "iptables -I INPUT -p tcp --syn -j DROP"), await after(
            cluster, "iptables -I INPUT -p tcp -m multiport --ports 179 -j DROP"
        )

    assert on_both(scenario, nodes=1) == (
        HEALTHY,
        {"node-0": ("True", [False]), "node-1": ("True", [False])},
    )


def test_a_restarted_peer_cannot_pass_a_firewall_by_the_shortcut() -> None:
    async def scenario(cluster: Cluster) -> Any:
        rules = (f"iptables -I {chain} -p tcp --dport 179 --syn -j DROP" for chain in CHAINS)
        await cluster.exec("node-0", "sh", "-ec", "; ".join(rules), check=True)
        async with cluster.crash("node-1"):
            pass
        await asyncio.sleep(SETTLED_S)
        return await health(cluster)

    assert on_both(scenario) == {"node-0": ("True", [False]), "node-1": ("True", [False])}


@pytest.mark.thorough("calico")
@pytest.mark.parametrize("network", ["flannel", "calico"])
def test_an_ordinary_test_stays_on_the_shortcut(
    network: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    departures: list[Shortcut] = []
    monkeypatch.setattr(Shortcut, "leave", lambda self: departures.append(self))

    async def main() -> None:
        async with podwire.Cluster(nodes=2, network=network, time="virtual") as cluster:
            await cluster.apply(WEB)
            await cluster.wait("pod/web")
            await cluster.exec("web", "curl", "-sf", "--retry", "9", "http://web", check=True)
            assert not departures
            await cluster.exec("node-0", "true")
            assert departures

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
@pytest.mark.parametrize("request_words", ["exec web -- hostname", "logs web"])
async def test_a_kubelets_firewall_stops_kubectl_but_not_the_tests_own_commands(
    podwire_cluster: Cluster, request_words: str
) -> None:
    cluster = podwire_cluster
    await cluster.apply(WEB)
    node = (await cluster.wait("pod/web"))["spec"]["nodeName"]
    rule = ("INPUT", "-p", "tcp", "--dport", "10250", "-j", "DROP")
    await cluster.exec(node, "iptables", "-I", *rule, check=True)
    kubectl = asyncio.create_task(cluster.exec(node, "kubectl", *request_words.split()))
    await asyncio.sleep(10)
    assert (await cluster.exec("web", "hostname")).stdout == "web\n"
    assert "start worker" in await cluster.logs("web")
    assert not kubectl.done()
    await cluster.exec(node, "iptables", "-D", *rule, check=True)
    assert (await kubectl).exit_code == 0


WEB: Final = """
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}},
 spec: {containers: [{name: web, image: nginx}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web},
 spec: {selector: {app: web}, ports: [{port: 80}]}}
"""
