"""Imagined connections end as real probes do, and leave no trace in the kernels."""

from __future__ import annotations

import asyncio
import gc
import random
from itertools import permutations
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis import walker
from podwire.diagnosis.core.model.attempt import Client, Flow
from podwire.diagnosis.core.packets.journey import journey_of
from podwire.diagnosis.sender import Sender
from podwire.emulator.host.sockets.control import ControlClient
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire import Cluster
    from podwire.diagnosis.core.model.attempt import Exchange, Failure

CHANGES = 6
ARP_TIMEOUT_S = 3
NODE_PORT = {"port": 80, "nodePort": 30080}
CLUSTERS: dict[str, dict[str, Any]] = {
    "flannel": {},
    "calico": {"network": "calico"},
    "weave": {"network": "weave"},
    "gossip": {"network": "gossip"},
    "ipv6": {"ip_family": "ipv6"},
    "calico-ipv6": {"ip_family": "ipv6", "network": "calico"},
    "nftables": {"file": Path(__file__).with_name("nftables.yaml")},
    "racks": {"network": "calico", "racks": 2},
}


def in_each(*names: str) -> pytest.MarkDecorator:
    options = {"nodes": 2, "time": "virtual", "dns": False}
    marks = {name: pytest.mark.podwire(**options | CLUSTERS[name]) for name in names}
    return pytest.mark.parametrize("name", [pytest.param(n, marks=m) for n, m in marks.items()])


async def failures(cluster: Cluster, flows: Sequence[Flow]) -> list[Failure]:
    machines = cluster._machines
    failures, errors = await walker.walk(await machines.status(), machines.transport, flows)
    assert not errors
    return failures


async def start(cluster: Cluster) -> tuple[dict[str, str], list[Flow]]:
    """Return the addresses of the scene, and flows that work."""
    await cluster.apply(
        pod("near", "node-1", image="nicolaka/netshoot", command=["sleep", "infinity"])
    )
    await cluster.apply(service("open", "web", type="NodePort", ports=[NODE_PORT]))
    await set_scene(cluster)
    await asyncio.sleep(5)
    api = cluster._api.client
    ips = {e["metadata"]["name"]: e["spec"]["clusterIP"] for e in (await api.list(SERVICES)).items}
    for each in (await api.list(PODS)).items:
        ips[each["metadata"]["name"]] = each["status"]["podIP"]
        ips[each["spec"]["nodeName"]] = each["status"]["hostIP"]
    return ips, [
        Flow("node-0", ips["client"], ips["w1"], 80, "tcp"),
        Flow("node-0", ips["client"], ips["web"], 80, "tcp"),
        Flow("node-0", ips["client"], ips["kubernetes"], 443, "tcp"),
        Flow("node-0", ips["node-0"], ips["w1"], 0, "icmp"),
        Flow("node-1", ips["near"], ips["web"], 80, "tcp"),
        Flow("node-1", ips["w1"], ips["web"], 80, "tcp"),
        Flow("node-1", ips["near"], ips["node-0"], 30080, "tcp"),
    ]


async def random_change(cluster: Cluster, ips: dict[str, str], rng: random.Random) -> list[str]:
    """Return a place, a command that changes its kernel, and one that undoes that."""
    routers = [each["name"] for each in (await cluster._machines.status())["routers"]]
    where = rng.choice(["node-0", "node-1"] * 2 + routers)
    version = 6 if ":" in ips["w1"] else 4
    ip, address = f"ip -{version}", ips[rng.choice(["client", "w1", "near", "node-0", "node-1"])]
    links = [line.split() for line in (await sh(cluster, where, "ip -o link")).splitlines()]
    link = rng.choice([each for each in links[1:] if "UP" in each[2]])
    device, mtu = link[1].rstrip(":").partition("@")[0], link[4]
    table, chain = rng.choice(
        [
            *(("filter", each) for each in ("INPUT", "FORWARD", "FORWARD", "OUTPUT")),
            *(("raw", "PREROUTING"), ("mangle", "POSTROUTING"), ("nat", "POSTROUTING")),
        ]
    )
    match = rng.choice([f"-s {address}", f"-d {address}", "-p tcp --dport 80", "-p tcp --sport 80"])
    targets = {"filter": ["DROP", "REJECT"], "raw": ["NOTRACK", "DROP"], "mangle": ["DROP"]}
    target = rng.choice(targets.get(table, ["MASQUERADE", "ACCEPT", f"SNAT --to {address}"]))
    rule = f"ip{'6' * (version == 6)}tables -t {table} {{}} {chain} {match} -j {target}"
    kind = rng.choice(["blackhole", "unreachable", "prohibit"])
    route = rng.choice([f"{kind} {address}", f"{address} dev {device}"]) + " metric 7"
    selector = f"{rng.choice(['from', 'to'])} {address} {kind} pref 9"
    setting, value = rng.choice(
        [
            (f"net/ipv{version}/conf/all/forwarding", 0),
            (f"net/ipv4/conf/{device}/arp_ignore", 8),
            (f"net/ipv4/conf/{device}/proxy_arp", 0),
            ("net/ipv4/conf/all/rp_filter", 1),
            ("net/ipv4/ip_default_ttl", 1),
            (f"net/bridge/bridge-nf-call-ip{'6' * (version == 6)}tables", 0),
        ]
    )
    old = (await sh(cluster, where, f"sysctl -n {setting}")).strip()
    neighbour = f"{address} dev {device}"
    changes = [
        *[(rule.format("-I"), rule.format("-D"))] * 3,
        (f"{ip} route add {route}", f"{ip} route del {route}"),
        (f"{ip} rule add {selector}", f"{ip} rule del pref 9"),
        (f"sysctl -w {setting}={value}", f"sysctl -w {setting}={old}"),
        (f"ip link set {device} mtu 1300", f"ip link set {device} mtu {mtu}"),
        (f"tc qdisc add dev {device} root netem loss 100%", f"tc qdisc del dev {device} root"),
        (f"{ip} neigh replace {neighbour} lladdr 02:00:00:00:00:09", f"{ip} neigh del {neighbour}"),
    ]
    return [where, *rng.choice(changes)]


def ending(exchange: Exchange) -> object:
    """Return what the explainers read from the end of an exchange; None if it connects."""
    if exchange.purpose != "connect" or not exchange.failed:
        return None
    end = journey_of(exchange).end
    fields = ("node", "netns", "event", "direction", "device", "reason", "origin", "rule", "route")
    where = end and ([end[each] for each in fields], end["header"]["dst"], bool(end["outer"]))
    return exchange.result, exchange.endpoint, where


async def probe(cluster: Cluster, flow: Flow) -> Exchange:
    machines, client = cluster._machines, Client("", flow.node, flow.source)
    async with Sender(await machines.status(), machines.transport, client) as sender:
        (found,) = await sender.send("connect", [(flow.address, flow.port)], 0.9)
    return found.exchange


@pytest.mark.thorough("weave", "ipv6", "nftables", "calico-ipv6", "racks", "calico")
@in_each(*CLUSTERS)
async def test_walks_end_as_probes_do(podwire_cluster: Cluster, name: str) -> None:
    cluster, rng = podwire_cluster, random.Random(name)
    ips, flows = await start(cluster)
    assert await failures(cluster, flows) == []
    failed = 0
    for _ in range(CHANGES):
        where, change, undo = await random_change(cluster, ips, rng)
        await cluster.exec(where, "sh", "-c", change)
        for flow in flows:
            found = await failures(cluster, [flow])
            endings = [ending(each) for failure in found for each in failure.exchanges]
            # The probe takes only one of several paths.
            endings += [None] * all(each.share < 1 for each in found)
            real = await probe(cluster, flow)
            assert ending(real) in endings, (where, change, flow)
            # A trace cannot send full-size segments from the API server.
            if "mtu" in change and flow.port not in (0, 443):
                target = join_host_port(flow.address, flow.port)
                source = next(name for name, ip in ips.items() if ip == flow.source)
                assert (await cluster.trace(source, target)).delivered != bool(found), change
            failed += real.failed
            await asyncio.sleep(ARP_TIMEOUT_S * real.failed)
        await cluster.exec(where, "sh", "-c", undo)
        await asyncio.sleep(5)
    assert failed


STATE = """
for tool in iptables-save ip6tables-save; do $tool -c | grep -v '^#'; done
nft list ruleset; conntrack -L; conntrack -S; ip -s link; ip neigh; bridge fdb; dmesg
tc -s qdisc; ip route show cache; cat /proc/net/snmp /proc/net/netstat
"""
STATEFUL_RULES = """
iptables -I FORWARD -m limit --limit 1/hour --limit-burst 1 -j LOG
iptables -I FORWARD -m statistic --mode nth --every 2 --packet 0
iptables -I FORWARD -m recent --set
iptables -I FORWARD -p tcp --dport 81 -j REJECT
tc qdisc add dev eth0 root netem delay 1ms loss 1%
ip link set eth0 mtu 1400
ip neigh flush all
"""


@in_each("weave", "calico-ipv6", "nftables")
async def test_walks_change_nothing(podwire_cluster: Cluster, name: str) -> None:
    cluster = podwire_cluster
    _, flows = await start(cluster)
    await cluster.apply(service("web", sessionAffinity="ClientIP"))
    await asyncio.sleep(2)
    await sh(cluster, "node-1", STATEFUL_RULES)
    flows += [flows[0]._replace(port=81), flows[0]._replace(port=82, protocol="udp")]
    kernels = [each for each in gc.get_objects() if isinstance(each, Kernel)]

    async def state() -> object:
        texts = [(await cluster.exec(each, "sh", "-c", STATE)).stdout for each in cluster.nodes]
        assert all("KUBE-" in each or "kube-proxy" in each for each in texts)
        return texts, [(k.generation, k.rng.getstate(), k.timers.next_at()) for k in kernels]

    before = await state()
    assert {81, 82} <= {each.flow.port for each in await failures(cluster, flows)}
    assert await state() == before


@in_each("flannel", "nftables")
async def test_every_endpoint_has_its_share(podwire_cluster: Cluster, name: str) -> None:
    cluster = podwire_cluster
    for each in ("w2", "w3", "w4"):
        await cluster.apply(pod(each, "node-0", app="web"))
    ips, flows = await start(cluster)
    for count, each in enumerate(("w3", "w1", "w4"), 1):
        await sh(cluster, "node-0", f"iptables -I FORWARD -d {ips[each]} -j DROP")
        (found,) = await failures(cluster, flows[1:2])
        assert found.share == pytest.approx(count / 4)
        assert ips[each] in {exchange.endpoint for exchange in found.exchanges}


@in_each("racks")
async def test_every_next_hop_has_its_share(podwire_cluster: Cluster, name: str) -> None:
    _, flows = await start(podwire_cluster)
    await sh(podwire_cluster, "spine-1", "iptables -I FORWARD -j DROP")
    (found,) = await failures(podwire_cluster, flows[:1])
    assert found.share == 0.75
    assert {each.steps[-1]["direction"] for each in found.exchanges} == {"request", "reply"}


@in_each("calico", "ipv6")
async def test_a_smaller_mtu_fails_only_without_icmp(podwire_cluster: Cluster, name: str) -> None:
    cluster = podwire_cluster
    ips, flows = await start(cluster)
    tunnel, tool = ("tunl0", "iptables") if name == "calico" else ("flannel-v6.1", "ip6tables")
    for node in ("node-0", "node-1"):
        await sh(cluster, node, f"ip link set {tunnel} mtu 1300")
        assert await failures(cluster, flows[:1]) == []
        rule = f"OUTPUT -p {'icmp' if name == 'calico' else 'icmpv6 --icmpv6-type 2'} -j DROP"
        await sh(cluster, node, f"{tool} -t raw -I {rule}")
        (found,) = await failures(cluster, [flows[0], flows[0]._replace(full_size=False)])
        (exchange,) = found.exchanges
        assert (exchange.purpose, exchange.endpoint) == ("full-size", ips["w1"])
        end = journey_of(exchange).end
        assert end
        assert (end["node"], end["direction"], end["mtu"]) == (node, "request", 1300)
        await sh(cluster, node, f"{tool} -t raw -D {rule}")


@in_each("flannel")
async def test_links_tables_and_unknown_machines(
    podwire_cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, call = podwire_cluster, ControlClient.call
    _, (flow, *_) = await start(cluster)

    async def reasons(flow: Flow) -> list[str]:
        found = [each for failure in await failures(cluster, [flow]) for each in failure.exchanges]
        return [step["reason"] for each in found for step in each.steps if step["reason"]]

    for sides in (("node-0", "node-1"), ("client", "w1")):
        async with cluster.cut(*sides, may_miss=True):  # a walk sends no packet
            assert await reasons(flow) == ["link_broken"]
    assert await reasons(flow._replace(protocol="udp")) == ["no_socket"]
    assert await reasons(flow._replace(address="1.1.1.1")) == []
    await sh(cluster, "node-1", "sysctl -w net.netfilter.nf_conntrack_max=1")
    assert await reasons(flow) == ["conntrack_full"]

    async def call_unknown(self: ControlClient, method: str, **params: Any) -> Any:
        is_remote = any(turn.frames for turn in params.get("turns", ()))
        return await call(self, f"{method}_unknown" if is_remote else method, **params)

    monkeypatch.setattr(ControlClient, "call", call_unknown)
    machines = cluster._machines
    found, errors = await walker.walk(await machines.status(), machines.transport, [flow])
    assert (found, [*errors]) == ([], ["node-1"])


@pytest.mark.podwire(time="virtual", nodes=6, dns=False)
async def test_shared_walks_find_the_same_failures(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, rng = podwire_cluster, random.Random(0)
    for node in cluster.nodes:
        await cluster.apply(pod(f"on-{node}", node))
    ips, _ = await start(cluster)
    ips["client"], ips["w1"], ips["near"] = (ips[f"on-node-{n}"] for n in range(3))
    pairs = permutations(cluster.nodes, 2)
    flows = [Flow(a, ips[f"on-{a}"], ips[f"on-{b}"], 80, "tcp") for a, b in pairs]
    counts = set()
    for _ in range(CHANGES):
        where, change, undo = await random_change(cluster, ips, rng)
        await cluster.exec(where, "sh", "-c", change)
        found = []
        for limit in (len(flows), 0):
            monkeypatch.setattr(walker, "MAX_UNSHARED", limit)
            failed = await failures(cluster, flows)
            ends = (journey_of(each).end for one in failed for each in one.exchanges)
            found.append({each and (each["node"], each["reason"]) for each in ends})
        assert found[0] == found[1], (where, change)
        counts.add(len(found[0]))
        await cluster.exec(where, "sh", "-c", undo)
    assert len(counts) > 1
