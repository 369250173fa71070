"""What people try while they diagnose an incident, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster
from podwire.emulator.base.errors import UsageError
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow
NAME = "web.default.svc.cluster.local."


async def sh(cluster: Cluster, where: str, script: str) -> str:
    result = await cluster.exec(where, "sh", "-c", script)
    return result.stdout + result.stderr


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_lookups_and_flannel(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(ROOT / "examples/incidents.yaml")
    for pod in ("web", "client"):
        await cluster.wait(f"pod/{pod}")

    clock = asyncio.get_running_loop().time
    curl = f"curl -s -o /dev/null {NAME}"
    async with cluster.incident("dns-race"):
        for where, script, is_slow in (
            ("web", curl, True),
            ("web", f"{curl} -4", False),
            ("web", f"RES_OPTIONS=single-request {curl}", False),
            ("web", f"env RES_OPTIONS='ndots:2 no-aaaa' {curl}", False),
            ("web", f"getent hosts {NAME} && getent ahostsv4 {NAME}", False),
            ("web", "LOCALDOMAIN=svc.cluster.local curl -4 -s web.default", False),
            (
                "web",
                "! LOCALDOMAIN=cluster.local RES_OPTIONS=no-tld-query curl -4 -s kubernetes",
                False,
            ),
            ("client", f"{curl} -4 && wget -4 -q -O /dev/null {NAME}", False),
            # musl does not read the variable.
            ("client", f"RES_OPTIONS=no-aaaa {curl}", True),
        ):
            began = clock()
            assert (await cluster.exec(where, "sh", "-c", script)).exit_code == 0, script
            assert (clock() - began > 2) == is_slow, script
    names, counts = (await sh(cluster, "node-1", "cat /proc/net/stat/nf_conntrack")).splitlines()
    assert dict(zip(names.split(), counts.split(), strict=True))["insert_failed"] == "00000001"

    await sh(cluster, "node-1", "rm /run/flannel/subnet.env")
    await asyncio.sleep(15)
    spec = {"nodeName": "node-1", "containers": [{"name": "c", "image": "nginx"}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "b"}, "spec": spec}
    )
    await asyncio.sleep(15)
    events = await sh(cluster, "node-0", "kubectl get events")
    assert "open /run/flannel/subnet.env: no such file or directory" in events
    assert "NotReady" not in await sh(cluster, "node-0", "kubectl get nodes")
    await sh(cluster, "node-1", "systemctl restart flanneld")
    await cluster.wait("pod/b")

    for _ in range(2):
        await sh(cluster, "node-1", "ip link del flannel.1; systemctl restart flanneld; sleep 1")
        mac = await sh(cluster, "node-1", "cat /sys/class/net/flannel.1/address")
        annotations = (await cluster.get("node/node-1"))["metadata"]["annotations"]
        assert mac.strip() in annotations["flannel.alpha.coreos.com/backend-data"]

    with pytest.raises(UsageError, match="only one cluster"):
        async with Cluster(nodes=1, time="virtual"):
            pass


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_calico(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    script = "sysctl -qw net.ipv4.ip_forward=0; systemctl restart felix; sleep 3"
    assert await sh(cluster, "node-1", f"{script}; sysctl -n net.ipv4.ip_forward") == "1\n"
    with pytest.raises(AssertionError, match="node-0, node-1: there is no VXLAN device"):
        async with cluster.incident("vxlan-checksum"):
            pass


@pytest.mark.podwire(time="virtual", nodes=1, era="2018")
async def test_the_rules_of_2018_are_open_to_the_snat_race(podwire_cluster: Cluster) -> None:
    rules = await sh(podwire_cluster, "node-0", "iptables -t nat -S")
    assert "MASQUERADE" in rules
    assert "--random-fully" not in rules
    with pytest.raises(AssertionError, match="no packet could trigger it") as missed:
        async with podwire_cluster.incident("snat-race"):
            pass
    assert "currently has no effect" not in str(missed.value)
