"""Two running nodes among 1,000: packets are delivered, not only routed."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.agents.flannel.control_plane import SUBNETS
from podwire.agents.flannel.core.lease import (
    LeaseAttrs,
    format_key,
    format_value,
    format_vxlan_data,
    parse_key,
)
from podwire.agents.flannel.network import Flannel
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.plan import ETCD_HOST
from podwire.cluster.virtual.simulated import FIRST_NODE, start_nodes
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.sim.world import World, simulate
from podwire.emulator.net.stack.devices.underlay import PROXY_DELAY_S
from podwire.emulator.net.topology import mac_of
from podwire.etcd.client import EtcdClient, Put
from podwire.etcd.core.txn import MAX_TXN_OPS

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.cluster.virtual.simulated import SimulatedNode

NODES = 1000
PODS = 110
POD_CIDR = Prefix.parse("10.128.0.0/14")


def address(number: int) -> int:
    return FIRST_NODE + number


def subnet(number: int) -> Prefix:
    return Prefix(POD_CIDR.network + (number + 1) * 256, 24)


def etcd_of(node: SimulatedNode) -> EtcdClient:
    return EtcdClient([f"{ETCD_HOST}:2379"], network=node.servers)


def remote_subnets(node: SimulatedNode) -> set[Prefix]:
    routes = node.kernel.root.routes()
    return {route.dst for route in routes if route.gateway and route.dst.network in POD_CIDR}


async def ping_all(source: Sandbox, pods: list[Sandbox]) -> None:
    for pod in pods:
        result = await source.network.ping(pod.ip, timeout=1.0)
        assert result is not None, pod.ip
        assert result.ok, pod.ip


@pytest.mark.thorough("vxlan")
@pytest.mark.slow
@pytest.mark.parametrize("backend", ["vxlan", "host-gw"])
def test_a_node_reaches_all_other_nodes_and_its_own_pods(tmp_path: Path, backend: str) -> None:
    # More reservations than one etcd transaction can write.
    reservations = tuple((address(number), subnet(number)) for number in range(NODES))
    network = Flannel(POD_CIDR, 24, backend, reservations)

    async def scenario(world: World) -> None:
        first, second = (
            await start_nodes(world, network, tmp_path, count=NODES, later=NODES - 2, etcd=True)
        )[:2]
        nic, absent = first.kernel.root.device("eth0"), range(2, NODES)

        def lease(number: int) -> Put:
            data = format_vxlan_data(1, mac_of(subnet(number).network))
            attrs = LeaseAttrs(address(number), backend, data if backend == "vxlan" else "")
            return Put(SUBNETS + format_key(subnet(number)).encode(), format_value(attrs))

        async def write_leases() -> None:
            async with etcd_of(first) as etcd:
                for start in range(0, len(absent), MAX_TXN_OPS):
                    await etcd.txn(success=[*map(lease, absent[start : start + MAX_TXN_OPS])])

        await first.host.spawn(write_leases(), name="leases")
        await world.until(lambda: len(remote_subnets(first)) == NODES - 1, what="all routes")
        pods = [await first.add_pod() for _ in range(PODS)]
        remote = await second.add_pod()

        # The switch answers ARP for the absent nodes, and their packets are captured.
        nic.table.all_send_frames = False
        for number in absent:
            nic.peer_set(address(number), mac_of(address(number)))
        frames: list[bytes] = []
        capture = first.kernel.capture("root", "eth0", lambda at, frame, out: frames.append(frame))
        sock = first.kernel.root.sockets.ping_open()
        for number in absent:
            sock.send(subnet(number).host(2), 1, b"")
        await asyncio.sleep(2 * PROXY_DELAY_S)
        capture.close()
        sent_to = {frame[:6] for frame in frames if frame[12:14] == b"\x08\x00"}
        assert sent_to >= {mac_of(address(number)) for number in absent}

        await ping_all(remote, pods)

    simulate(scenario)


@pytest.mark.parametrize("backend", ["vxlan", "host-gw"])
def test_releasing_a_node_deletes_its_routes_and_keeps_its_reservation(
    tmp_path: Path, backend: str
) -> None:
    network = Flannel(POD_CIDR, 24, backend, ((address(1), subnet(500)),))

    async def scenario(world: World) -> None:
        first, reserved, leased, other = await start_nodes(
            world, network, tmp_path, count=4, etcd=True
        )
        await world.until(lambda: len(remote_subnets(first)) == 3, what="all routes")
        kept = {Prefix.parse(text) for text in other.network.pod_subnets()}
        own = {Prefix.parse(text) for text in first.network.pod_subnets()}

        async def release(node: SimulatedNode) -> set[Prefix]:
            async with etcd_of(first) as etcd:
                await network.release_node(etcd, parse_ip(node.address))
                found = await etcd.get(SUBNETS, prefix=True)
            return {parse_key(kv.key[len(SUBNETS) :].decode()).subnet for kv in found.kvs}

        for node in (reserved, leased):
            await node.crash()
            keys = await first.host.spawn(release(node), name="release")
        assert keys == own | kept | {subnet(500)}
        await world.until(lambda: remote_subnets(first) == kept, what="the routes are deleted")
        root = first.kernel.root
        tunnelled = backend == "vxlan"
        assert sum(entry.dev == "flannel.1" for entry in root.neighs()) == tunnelled
        vteps = [format_ip(entry.dst) for entry in root.fdb() if entry.dev == "flannel.1"]
        assert vteps == [other.address] * tunnelled

        reserved.start()
        await world.until(lambda: subnet(500) in remote_subnets(first), what="its route is back")

    simulate(scenario)


@pytest.mark.slow
def test_a_gossip_node_among_1000_members_delivers_to_its_pods(tmp_path: Path) -> None:
    network = load_spec(f"{{nodes: {NODES}, network: gossip}}").network

    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, network, tmp_path, count=NODES, later=NODES - 2)
        first, second = nodes[:2]
        assert (await first.run("serf", "members")).count("node-") == NODES
        pods = [await first.add_pod() for _ in range(PODS)]
        remote = await second.add_pod()
        await world.until(lambda: bool(remote_subnets(first) and remote_subnets(second)))
        await ping_all(remote, pods)

    simulate(scenario)
