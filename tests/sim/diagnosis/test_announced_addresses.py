"""The kernels decide whether the address that a node announces is a fault, in virtual time."""

from __future__ import annotations

import asyncio
import json
import shlex
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

import podwire
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence
    from pathlib import Path

    from podwire import Cluster

pytestmark = pytest.mark.slow
CALICO = {"network": "calico", "systemPods": True, "controlTraffic": "emulated"}
FLANNEL = {"network": "flannel", "systemPods": True}
NEW_CALICO_PODS = "kubectl -n kube-system delete pod -l k8s-app=calico-node"
SET_FLANNEL = "kubectl -n kube-flannel set env daemonset/kube-flannel-ds"
SET_CALICO = "kubectl -n kube-system set env daemonset/calico-node"
THOROUGH = pytest.mark.thorough
RENUMBER = """
    ip addr del 172.17.4.202/22 dev eth0; ip addr add 172.17.4.72/22 dev eth0
    ip route replace default via 172.17.4.1
"""
# Enough for a rollout.
SETTLE_S = 90


def device(name: str, address: str) -> str:
    return f"ip link add {name} type dummy; ip link set {name} up; ip addr add {address} dev {name}"


class Fault(NamedTuple):
    """A cluster file, scripts by the number of their node, and what the verdict must contain."""

    file: dict[str, Any]
    scripts: Sequence[tuple[int, str]]
    cause: str
    remedy: str


FAULTS = {
    "flannel-renumbered": Fault(
        {"network": "flannel"},
        [(1, RENUMBER)],
        "node-1 announces 172.17.4.202, which none of the node's devices has any more",
        "src 172.17.4.202",
    ),
    "calico-renumbered": Fault(
        CALICO, [(1, RENUMBER)], "at eth0 (172.17.4.72)", "src 172.17.4.202"
    ),
    "calico-renumbered-without-pods": Fault(
        {"network": "calico"}, [(1, RENUMBER)], "has 172.17.4.72 instead", "src 172.17.4.202"
    ),
    "flannel-same-address": Fault(
        FLANNEL,
        [
            *((each, device("nat0", "10.0.2.15/24")) for each in (0, 1)),
            (0, f"{SET_FLANNEL} FLANNELD_IFACE=nat0"),
        ],
        "Elsewhere, 10.0.2.15 is on node-",
        "FLANNELD_IFACE",
    ),
    "calico-virtual-address-has-moved": Fault(
        CALICO,
        [
            (1, f"{device('vip0', '172.17.4.100/32')}; {NEW_CALICO_PODS}"),
            (1, "sleep 60; ip link del vip0"),
            (0, "ip addr add 172.17.4.100/32 dev eth0"),
        ],
        "Elsewhere, 172.17.4.100 is on node-0's eth0",
        "Restart calico-node",
    ),
    "flannel-route-to-the-wrong-gateway": Fault(
        FLANNEL,
        [
            (1, device("tun0", "10.8.0.2/24")),
            (0, "ip route add 10.8.0.0/24 via 172.17.4.1"),
            (0, f"{SET_FLANNEL} FLANNELD_IFACE_REGEX='^10.8|eth0'"),
        ],
        "node-0 routes 10.8.0.0/24 to 172.17.4.1.",
        "FLANNELD_IFACE",
    ),
    "flannel-racks-with-a-default-route-to-a-vpn": Fault(
        {**FLANNEL, "racks": 2},
        [
            (1, f"{device('wg0', '10.8.0.2/24')}; ip route replace default via 10.8.0.1"),
            (1, "systemctl restart flanneld"),
        ],
        "flannel on node-1 chose the interface wg0 (10.8.0.2)",
        "ip route replace 172.20.0.0/24 via 172.20.1.1 dev eth0 && kubectl",
    ),
    "flannel-racks": Fault(
        {**FLANNEL, "racks": 2},
        [
            (1, device("tun0", "10.8.0.2/24")),
            (0, f"{SET_FLANNEL} FLANNELD_IFACE_REGEX='^10.8|eth0'"),
        ],
        "flannel on node-1 chose the interface tun0 (10.8.0.2)",
        "FLANNELD_IFACE",
    ),
}


def run(
    tmp_path: Path,
    file: dict[str, Any],
    scripts: Sequence[tuple[int, str]],
    test: Callable[[Cluster], Awaitable[None]],
) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(json.dumps({"nodes": 2, "dns": False, **file}))

    async def main() -> None:
        async with podwire.Cluster(path, time="virtual") as cluster:
            await set_scene(cluster)
            for number, script in scripts:
                await sh(cluster, f"node-{number}", script)
            await asyncio.sleep(SETTLE_S)
            await test(cluster)

    podwire.run(main, time="virtual", seed=1)


async def server(cluster: Cluster) -> str:
    return str((await cluster.get("pod/w1"))["status"]["podIP"])


async def assert_healthy(cluster: Cluster) -> None:
    done = await cluster.exec("client", "ping", "-c1", "-W1", await server(cluster))
    assert done.exit_code == 0
    assert [each.cause for each in await cluster.diagnose()] == []


async def assert_repairs(cluster: Cluster, remedy: str) -> None:
    for command in remedy.split(": ", 1)[1].split(" && "):
        words = shlex.split(command)
        if words[0] == "podwire":
            node, _, *words = words[words.index("--") - 1 :]
            await sh(cluster, node, shlex.join(words))
        else:
            await sh(cluster, "node-0", command)
    await asyncio.sleep(SETTLE_S)
    await assert_healthy(cluster)


@pytest.mark.parametrize("name", FAULTS)
def test_the_cause_names_the_address_and_the_remedy_removes_none(tmp_path: Path, name: str) -> None:
    fault = FAULTS[name]

    async def test(cluster: Cluster) -> None:
        trace = await cluster.trace("client", f"{await server(cluster)}:80")
        assert fault.cause in trace.cause
        assert fault.remedy in trace.remedy
        assert " del " not in trace.remedy
        assert [each.remedy for each in await cluster.diagnose()] == [trace.remedy]
        await assert_repairs(cluster, trace.remedy)

    run(tmp_path, fault.file, fault.scripts, test)


def vpn(number: int, vni: int = 77, state: str = "up") -> tuple[int, str]:
    """Return the script that connects one of three nodes to a VPN."""
    peers = (f"172.17.4.{201 + each}" for each in range(3) if each != number)
    commands = [
        f"ip link add wg0 type vxlan id {vni} dstport 51820 dev eth0",
        *(f"bridge fdb append 00:00:00:00:00:00 dev wg0 dst {peer}" for peer in peers),
        f"ip addr add 100.64.0.{number + 1}/24 dev wg0",
        f"ip link set wg0 {state}",
    ]
    return number, "; ".join(commands)


FLANNEL_ON_VPN = 0, f"{SET_FLANNEL} FLANNELD_IFACE=wg0; sleep 60"
SELECT_VPN = f"{SET_CALICO} IP_AUTODETECTION_METHOD=interface=wg0"
CALICO_ON_VPN = 0, f"{SELECT_VPN}; sleep 5; {NEW_CALICO_PODS}; sleep 60"


@pytest.mark.parametrize(
    ("file", "number", "script", "kind"),
    [
        (CALICO, 2, "ip link set wg0 down; sleep 30", "device-down"),
        (FLANNEL, 1, "ip addr flush dev wg0", "address-missing"),
        (FLANNEL, 0, "ip route add blackhole 100.64.0.2", "stray-route"),
        pytest.param(CALICO, 0, "ip route add blackhole 100.64.0.2", "stray-route", marks=THOROUGH),
        pytest.param(FLANNEL, 1, "ip link del wg0", "device-missing", marks=THOROUGH),
        pytest.param(FLANNEL, 1, "ip route del 100.64.0.0/24", "route-missing", marks=THOROUGH),
    ],
)
def test_a_vpn_that_fails_on_one_node_is_repaired_there(
    tmp_path: Path, file: dict[str, Any], number: int, script: str, kind: str
) -> None:
    async def test(cluster: Cluster) -> None:
        (found,) = await cluster.diagnose()
        assert (found.kind, found.node) == (kind, f"node-{number}")
        assert "kubectl" not in found.remedy
        await assert_repairs(cluster, found.remedy)

    selection = CALICO_ON_VPN if file is CALICO else FLANNEL_ON_VPN
    scripts = [*map(vpn, range(3)), selection, (number, script)]
    run(tmp_path, {**file, "nodes": 3}, scripts, test)


@pytest.mark.parametrize(
    ("last", "cause"),
    [
        (vpn(2, state="down"), "node-2's device wg0 is down"),
        pytest.param(vpn(2, vni=78), "node-2's wg0 (100.64.0.3) does not connect", marks=THOROUGH),
    ],
    ids=["down", "other-vni"],
)
def test_a_node_that_never_joined_a_working_vpn_is_blamed_alone(
    tmp_path: Path, last: tuple[int, str], cause: str
) -> None:
    async def test(cluster: Cluster) -> None:
        (found,) = await cluster.diagnose()
        assert found.cause.startswith(cause)
        assert "kubectl" not in found.remedy

    run(tmp_path, {**FLANNEL, "nodes": 3}, [vpn(0), vpn(1), last, FLANNEL_ON_VPN], test)


def test_the_sessions_that_stray_routes_end_are_their_effects(tmp_path: Path) -> None:
    async def test(cluster: Cluster) -> None:
        assert [each.kind for each in await cluster.diagnose()] == ["stray-route"]

    file = {"network": "weave", "nodes": 3, "controlTraffic": "emulated"}
    run(tmp_path, file, [(0, "ip route add blackhole 172.17.4.202/31")], test)


def test_added_addresses_with_routes_are_healthy(tmp_path: Path) -> None:
    scripts = [
        (0, f"{device('lo1', '10.9.0.1/32')}; ip route add 10.9.0.2 via 172.17.4.202"),
        (1, f"{device('lo1', '10.9.0.2/32')}; ip route replace default via 172.17.4.201"),
        (0, f"{SET_FLANNEL} FLANNELD_IFACE=lo1"),
    ]
    run(tmp_path, FLANNEL, scripts, assert_healthy)


def test_two_nodes_that_share_a_lease_take_it_from_each_other_slowly(tmp_path: Path) -> None:
    async def test(cluster: Cluster) -> None:
        log = await sh(cluster, "node-1", "journalctl -u flanneld")
        assert 0 < log.count("do two nodes have the address 10.0.2.15?") < SETTLE_S / 4

    script = f"""
        {device("nat0", "10.0.2.15/24")}; ip route replace default via 10.0.2.2
        rm /run/flannel/subnet.env; systemctl restart flanneld; sleep 5
    """
    run(tmp_path, {"network": "flannel"}, [(0, script), (1, script)], test)


@pytest.mark.podwire(time="virtual", nodes=2, network="gossip", ip_family="dual", dns=False)
async def test_a_lost_ipv4_address_explains_a_failure_over_ipv6(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    addresses = (await cluster.get("pod/w1"))["status"]["podIPs"]
    await sh(cluster, "node-1", f"{RENUMBER}systemctl restart gossip || true")
    await asyncio.sleep(30)
    trace = await cluster.trace("client", f"[{addresses[1]['ip']}]:80")
    assert "has lost its address 172.17.4.202/22" in trace.cause, trace.text
