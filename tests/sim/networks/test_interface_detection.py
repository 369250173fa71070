"""flanneld and calico-node on nodes to which the user adds a device, in virtual time."""

from __future__ import annotations

import asyncio
import json
import shlex
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.cluster.diagnosis import set_scene, sh
from tests.support.cluster.operator_manifests import installation, operator

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from podwire import Cluster

    Run = Callable[[dict[str, Any], Callable[[Cluster], Awaitable[None]]], None]

pytestmark = pytest.mark.slow
CALICO = {"network": "calico", "systemPods": True}
FLANNEL = {"network": "flannel", "systemPods": True}
DEVICE = "ip link add tun0 type dummy; ip link set tun0 up"
VPN = f"{DEVICE}; ip addr add 10.8.0.2/24 dev tun0"
VPN6 = f"{DEVICE}; ip addr add fd99::2/64 dev tun0 nodad"
DEFAULT_ROUTE = f"{VPN}; ip route replace default via 10.8.0.1"
SET_ENV = "kubectl -n kube-system set env daemonset/calico-node"
NEW_CALICO_PODS = "kubectl -n kube-system delete pod -l k8s-app=calico-node"
NEW_FLANNEL_PODS = "kubectl -n kube-flannel delete pod -l app=flannel"
RESTART_FLANNELD = "systemctl restart flanneld"
# Enough for a rollout, and for one repetition of Calico's detection.
SETTLE_S = 90


@pytest.fixture
def run(tmp_path: Path) -> Run:
    def run(file: dict[str, Any], test: Callable[[Cluster], Awaitable[None]]) -> None:
        path = tmp_path / "cluster.yaml"
        path.write_text(json.dumps({"nodes": 2, "dns": False, **file}))

        async def main() -> None:
            async with podwire.Cluster(path, time="virtual") as cluster:
                await set_scene(cluster)
                await test(cluster)

        podwire.run(main, time="virtual", seed=1)

    return run


async def change(cluster: Cluster, script: str) -> None:
    await sh(cluster, "node-1", script)
    await asyncio.sleep(SETTLE_S)


async def server_address(cluster: Cluster) -> str:
    return str((await cluster.get("pod/w1"))["status"]["podIPs"][-1]["ip"])


async def is_connected(cluster: Cluster) -> bool:
    done = await cluster.exec("client", "ping", "-c1", "-W1", await server_address(cluster))
    return done.exit_code == 0


async def announced(cluster: Cluster) -> str:
    return await sh(cluster, "node-0", "calicoctl get node node-1 -o wide")


async def assert_healthy(cluster: Cluster) -> None:
    assert await is_connected(cluster)
    assert [each.cause for each in await cluster.diagnose()] == []


async def paste(cluster: Cluster, remedy: str) -> None:
    for command in remedy.split(": ", 1)[1].split(" && "):
        words = shlex.split(command)
        if words[0] == "podwire":
            node, _, *words = words[words.index("--") - 1 :]
            await sh(cluster, node, shlex.join(words))
        else:
            await sh(cluster, "node-0", command)
    await asyncio.sleep(SETTLE_S)


async def assert_explained_and_cured(cluster: Cluster, setting: str) -> None:
    assert not await is_connected(cluster)
    address = await server_address(cluster)
    trace = await cluster.trace("client", f"[{address}]:80" if ":" in address else f"{address}:80")
    assert "on node-1 chose the interface tun0" in trace.cause
    assert setting in trace.remedy
    # Pods whose readiness depends on BGP have their own findings.
    found = [each for each in await cluster.diagnose() if each.kind != "pod-probe"]
    assert [(x.kind, x.remedy) for x in found] == [("wrong-interface", trace.remedy)]
    if "cluster file" in trace.remedy:
        # Only removing the user's address or route would repair the running node.
        assert "podwire" not in trace.remedy
        return
    await paste(cluster, trace.remedy)
    await assert_healthy(cluster)


MISTAKES = {
    "calico-ipv6": (
        {**CALICO, "ipFamily": "dual"},
        f"{VPN6}; {NEW_CALICO_PODS} --field-selector spec.nodeName=node-1",
        "IP6_AUTODETECTION_METHOD=interface=eth0",
    ),
    "calico-racks": (
        {**CALICO, "racks": 2},
        f"{VPN}; {NEW_CALICO_PODS}",
        "IP_AUTODETECTION_METHOD=interface=eth0",
    ),
    "calico-same-subnet": (
        CALICO,
        f"{DEVICE}; ip addr add 172.17.4.240/32 dev tun0; {NEW_CALICO_PODS}",
        "IP_AUTODETECTION_METHOD=interface=eth0",
    ),
    "calico-without-pods": (
        {"network": {"type": "calico", "ipAutodetectionMethod": "first-found"}},
        VPN,
        "network.ipAutodetectionMethod to interface=eth0",
    ),
    "flannel": (FLANNEL, f"{DEFAULT_ROUTE}; {NEW_FLANNEL_PODS}", "FLANNELD_IFACE=eth0"),
    "flannel-without-pods": (
        {"network": "flannel"},
        f"{DEFAULT_ROUTE}; {RESTART_FLANNELD}",
        "network.iface to eth0",
    ),
    "flannel-ipv6": (
        {"network": "flannel", "ipFamily": "ipv6"},
        f"{VPN6}; ip -6 route replace default via fd99::1; {RESTART_FLANNELD}",
        "network.iface to eth0",
    ),
}


@pytest.mark.parametrize("name", MISTAKES)
def test_an_added_device_that_a_daemon_chooses_is_the_cause(run: Run, name: str) -> None:
    file, script, setting = MISTAKES[name]

    async def test(cluster: Cluster) -> None:
        await change(cluster, script)
        await assert_explained_and_cured(cluster, setting)

    run(file, test)


def test_the_supplied_calico_node_detects_only_when_its_container_starts(run: Run) -> None:
    async def test(cluster: Cluster) -> None:
        await change(cluster, f"{VPN}; systemctl restart felix")
        await assert_healthy(cluster)
        await change(cluster, NEW_CALICO_PODS)
        assert "10.8.0.2/24" in await announced(cluster)
        await assert_explained_and_cured(cluster, "IP_AUTODETECTION_METHOD=interface=eth0")

    run(CALICO, test)


def test_with_upstreams_variable_calico_node_repeats_the_detection(run: Run) -> None:
    async def test(cluster: Cluster) -> None:
        await change(cluster, f"{SET_ENV} IP=autodetect")
        patch = json.dumps({"spec": {"bgp": {"ipv4Address": "192.0.2.1/24"}}})
        await change(cluster, f"calicoctl patch node node-1 -p '{patch}'")
        assert "172.17.4.202/22" in await announced(cluster)
        await change(cluster, f"{VPN}; ip link set tun0 mtu 1400")
        assert "10.8.0.2/24" in await announced(cluster)
        assert " mtu 1380 " in await sh(cluster, "node-1", "ip link show tunl0")
        await change(cluster, "ip link del tun0")
        await assert_healthy(cluster)

    run(CALICO, test)


@pytest.mark.parametrize(
    ("file", "script"),
    [
        (CALICO, f"{VPN.replace('tun0', 'br-0123456789ab')}; {NEW_CALICO_PODS}"),
        (
            {"network": "flannel"},
            f"{VPN}; ip route add 0.0.0.0/1 dev tun0 table 7; {RESTART_FLANNELD}",
        ),
    ],
    ids=["calico", "flannel"],
)
def test_a_device_that_is_not_chosen_is_harmless(
    run: Run, file: dict[str, Any], script: str
) -> None:
    async def test(cluster: Cluster) -> None:
        await change(cluster, script)
        await assert_healthy(cluster)

    run(file, test)


@pytest.mark.parametrize(
    ("version", "family", "script"), [(4, "ipv4", VPN), (6, "ipv6", VPN6)], ids=["ipv4", "ipv6"]
)
def test_the_operators_calico_is_cured_in_its_installation(
    run: Run, version: int, family: str, script: str
) -> None:
    async def test(cluster: Cluster) -> None:
        await cluster.apply(operator())
        await cluster.wait("crd/installations.operator.tigera.io", "condition=Established")
        await cluster.apply(installation())
        await cluster.wait("tigerastatus/calico", "create")
        await cluster.wait("tigerastatus/calico", "condition=Available", timeout=300)
        await change(cluster, script)
        await assert_explained_and_cured(cluster, f"nodeAddressAutodetectionV{version}")

    run({**CALICO, "ipFamily": family}, test)


def test_a_vpn_that_connects_the_nodes_carries_the_pod_network(run: Run) -> None:
    async def test(cluster: Cluster) -> None:
        for node, near, far in (("node-0", 1, 2), ("node-1", 2, 1)):
            script = f"""
                ip link add vpn0 type vxlan id 9 dstport 8472 local 172.17.4.20{near} dev eth0
                bridge fdb append 00:00:00:00:00:00 dev vpn0 dst 172.17.4.20{far}
                ip addr add 10.8.0.{near}/24 dev vpn0; ip link set vpn0 up
            """
            await sh(cluster, node, script)
        await change(cluster, NEW_CALICO_PODS)
        assert "10.8.0.2/24" in await announced(cluster)
        await assert_healthy(cluster)

    run(CALICO, test)


def test_flanneld_does_not_start_on_a_device_without_ipv6_in_a_dual_stack(run: Run) -> None:
    async def test(cluster: Cluster) -> None:
        await change(cluster, f"{DEFAULT_ROUTE}; {RESTART_FLANNELD}")
        error = "failed to find IPv6 address for interface tun0"
        assert (await sh(cluster, "node-1", "journalctl -u flanneld")).count(error) == 1
        (found,) = await cluster.diagnose()
        assert error in found.cause
        assert "network.iface to eth0" in found.remedy
        await change(cluster, "ip route replace default via 172.17.4.1")
        await assert_healthy(cluster)

    run({"network": "flannel", "ipFamily": "dual"}, test)


def test_an_address_that_a_node_lacks_is_reported_and_not_used(run: Run) -> None:
    async def test(cluster: Cluster) -> None:
        await change(cluster, f"{SET_ENV} IP=192.0.2.1")
        assert "172.17.4.202/22" in await announced(cluster)
        log = await sh(cluster, "node-0", "kubectl -n kube-system logs daemonset/calico-node")
        assert "IP=192.0.2.1 (a node that does not have this address keeps its own)" in log

    run(CALICO, test)
