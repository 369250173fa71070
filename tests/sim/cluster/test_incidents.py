"""Kernel bugs as faults, in virtual time: symptom, evidence and remedy."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Incident, from_json, to_json
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from podwire import Cluster

NAME = "web.default.svc.cluster.local."
# With the default seed, a fault of 50 % both hits and misses within these.
ATTEMPTS = 8


def test_an_incident_survives_its_json_form() -> None:
    fault = Incident("dns-race", "*", 12.5, ("node-0",))
    assert from_json([to_json(fault)]) == (fault,)


def test_an_incident_for_later_nodes_spares_the_earlier_ones() -> None:
    fault = Incident("dns-race", "*", earlier=("node-0",))
    assert [fault.affects(node) for node in ("node-0", "node-1")] == [False, True]


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_each_incident_has_its_symptom_evidence_and_remedy(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(ROOT / "examples/incidents.yaml")
    for pod in ("web", "client"):
        await cluster.wait(f"pod/{pod}")

    async def sh(where: str, script: str) -> str:
        return (await cluster.exec(where, "sh", "-c", script)).stdout

    async def seconds(where: str, timer: str, url: str = NAME) -> float:
        return float(await sh(where, f"curl -s -m 20 -o /dev/null -w '%{{time_{timer}}}' {url}"))

    async def failed_inserts(node: str) -> int:
        return int(re.findall(r"insert_failed=(\d+)", await sh(node, "conntrack -S"))[0])

    for name, nodes, probability, message in (
        ("dns", None, 100, "available: dns-race"),
        ("dns-race", "etcd", 100, "unknown node 'etcd'"),
        ("dns-race", "", 100, "unknown node ''"),
        ("dns-race", None, 0, "more than 0"),
        ("dns-race", None, "often", "must be a number"),
        ("dns-race", None, "130%", "more than 0"),
        ("dns-race", None, float("nan"), "more than 0"),
    ):
        with pytest.raises(UsageError, match=message):
            async with cluster.incident(name, nodes, probability=probability):
                pass

    # nginx's image has glibc, and the client's has musl.
    async with cluster.incident("dns-race", "node-1"):
        assert 5 <= await seconds("web", "namelookup") < 5.5
        assert await failed_inserts("node-1") == 1
        assert await sh("node-1", "dmesg") == ""
        assert await seconds("client", "namelookup") < 0.5
        await sh("web", "echo options single-request-reopen >> /etc/resolv.conf")
        assert await seconds("web", "namelookup") < 0.5
    async with cluster.incident("dns-race", probability=50):
        lookups = [await seconds("client", "namelookup") for _ in range(ATTEMPTS)]
        slow = [each for each in lookups if each > 0.5]
        assert 0 < len(slow) < len(lookups)
        assert all(2.5 <= each < 3 for each in slow)
        assert await failed_inserts("node-0") == len(slow)
    assert await seconds("client", "namelookup") < 0.5

    outside = "172.17.4.202:10256/healthz"
    with pytest.raises(AssertionError, match=r"no effect on node-0: .* without --random-fully"):
        async with cluster.incident("snat-race", "node-0", probability=50):
            assert max([await seconds("client", "connect", outside) for _ in range(ATTEMPTS)]) < 0.5
    await sh("node-0", "iptables -t nat -I POSTROUTING -p tcp --dport 10256 -j MASQUERADE")
    async with cluster.incident("snat-race", "node-0", probability=50):
        connects = {round(await seconds("client", "connect", outside)) for _ in range(ATTEMPTS)}
        assert {0, 1} <= connects
        assert await failed_inserts("node-0") > len(slow)

    service = (await cluster.get("service/web"))["spec"]["clusterIP"]
    pod_ip = (await cluster.get("pod/web"))["status"]["podIP"]
    status = "curl -s -m 3 -o /dev/null -w '%{http_code}' "
    async with cluster.incident("vxlan-checksum"):
        assert await sh("node-0", status + service) == "000"
        assert "UDP: bad checksum. From 172.17.4.201:" in await sh("node-1", "dmesg")
        assert await sh("node-0", status + pod_ip) == "200"
        assert await sh("client", status + service) == "200"
        await sh("node-0", "ethtool -K flannel.1 tx-checksum-ip-generic off")
        assert await sh("node-0", status + service) == "200"
        await sh("node-0", "ethtool -K flannel.1 tx-checksum-ip-generic on")
        connect = f"curl -s -m 70 -o /dev/null -w '%{{time_connect}}' {service}"
        assert round(float(await sh("node-0", connect))) == 63

    async def invalid() -> int:
        return int(re.findall(r"invalid=(\d+)", await sh("node-0", "conntrack -S"))[0])

    await sh("web", "dd if=/dev/zero of=/usr/share/nginx/html/big bs=1000 count=40")
    download = f"curl -sS -m 9 -o /dev/null -w '%{{size_download}}' {service}/big 2>&1"
    reset, rule = "Connection reset by peer", "-m conntrack --ctstate INVALID -j DROP"
    liberal = "net.netfilter.nf_conntrack_tcp_be_liberal"
    async with cluster.incident("invalid-reset", "node-0"):
        before = await invalid()
        # kube-proxy's rule protects only forwarded packets.
        assert await sh("client", download) == "40000"
        assert await invalid() > before
        assert reset in await sh("node-0", download)
        assert await sh("node-0", download.replace(service, pod_ip)) == "40000"
        await sh("node-0", f"iptables -I INPUT {rule}")
        assert await sh("node-0", download) == "40000"
        await sh("node-0", f"iptables -D INPUT {rule}; iptables -D KUBE-FORWARD {rule}")
        assert reset in await sh("client", download)
        async with cluster.sysctl("node-0", liberal, 1):
            before = await invalid()
            assert [await sh(each, download) for each in ("client", "node-0")] == ["40000"] * 2
            assert await invalid() == before
    assert await sh("node-0", download) == "40000"

    async with cluster.schedule([{"at": "5s", "for": "10s", "incident": "invalid-reset"}]):
        for is_active in (False, True, False):
            assert (reset in await sh("node-0", download)) is is_active
            await asyncio.sleep(9)
    for entry, message in (({"probability": 0}, "more than 0"), ({"nodes": [1]}, "commas")):
        with pytest.raises(UsageError, match=message):
            cluster.schedule([{"incident": "dns-race", **entry}])

    async with cluster.incident("invalid-reset"):
        async with cluster.crash("node-0"):
            pass
        await asyncio.sleep(10)
        assert reset in await sh("node-0", download)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, dns=False, ip_family="dual")
async def test_an_ipv6_rule_permits_the_snat_race(podwire_cluster: Cluster) -> None:
    rule = "-t nat -I POSTROUTING -p udp -j MASQUERADE"
    await podwire_cluster.exec("node-0", "ip6tables", *rule.split(), check=True)
    with pytest.raises(AssertionError, match="no packet could trigger it") as missed:
        async with podwire_cluster.incident("snat-race"):
            pass
    assert "currently has no effect" not in str(missed.value)
