"""Imagined connections end as real probes do, and leave no trace in the kernels."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.diagnosis.core.attempt import Client
from podwire.emulator.diagnosis.core.flows import Flow
from podwire.emulator.diagnosis.core.journey import journey_of
from podwire.emulator.diagnosis.sender import Sender
from podwire.emulator.diagnosis.walker import walk
from podwire.emulator.kube.client.resource import PODS, SERVICES
from tests.support.cluster.diagnosis import pod, service, set_scene, sh

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire import Cluster
    from podwire.emulator.diagnosis.core.attempt import Exchange
    from podwire.emulator.diagnosis.core.flows import Failure

CHANGES = 8
NODE_PORT = {"port": 80, "nodePort": 30080}
CLUSTERS: dict[str, dict[str, Any]] = {
    "flannel": {},
    "calico": {"network": "calico"},
    "weave": {"network": "weave"},
    "gossip": {"network": "gossip"},
    "ipv6": {"ip_family": "ipv6"},
    "calico-ipv6": {"ip_family": "ipv6", "network": "calico"},
    "racks": {"network": "calico", "racks": 2},
}


def in_each(*names: str) -> pytest.MarkDecorator:
    options = {"nodes": 2, "time": "virtual", "dns": False}
    marks = {name: pytest.mark.podwire(**options | CLUSTERS[name]) for name in names}
    return pytest.mark.parametrize("name", [pytest.param(n, marks=m) for n, m in marks.items()])


async def failures(cluster: Cluster, flows: Sequence[Flow]) -> list[Failure]:
    return await walk(await cluster._machines.status(), cluster._machines.transport, flows)


async def start(cluster: Cluster) -> tuple[dict[str, str], list[Flow]]:
    """Return the addresses of the scene, and flows that work."""
    await cluster.apply(pod("near", "node-1", "nicolaka/netshoot", command=["sleep", "infinity"]))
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
        (found,) = await sender.send("connect", [flow.address], flow.port, 0.9)
    return found.exchange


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
            failed += real.failed
        await cluster.exec(where, "sh", "-c", undo)
        await asyncio.sleep(5)
    assert failed >= 3
