"""Kernel bugs as faults, in virtual time: symptom, evidence and remedy."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Incident, from_json, to_json
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from podwire import Cluster

NAME = "web.default.svc.cluster.local."


def test_an_incident_survives_its_json_form() -> None:
    fault = Incident("dns-race", "node-1", 12.5)
    assert from_json([to_json(fault)]) == (fault,)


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
        lookups = [await seconds("client", "namelookup") for _ in range(30)]
        slow = [each for each in lookups if each > 0.5]
        assert 0 < len(slow) < len(lookups)
        assert all(2.5 <= each < 3 for each in slow)
        assert await failed_inserts("node-0") == len(slow)
    assert await seconds("client", "namelookup") < 0.5

    outside = "172.17.4.202:10256/healthz"
    async with cluster.incident("snat-race", "node-0", probability=50):
        # flannel's rule has --random-fully.
        assert max([await seconds("client", "connect", outside) for _ in range(20)]) < 0.5
        await sh("node-0", "iptables -t nat -I POSTROUTING -p tcp --dport 10256 -j MASQUERADE")
        connects = {round(await seconds("client", "connect", outside)) for _ in range(30)}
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
