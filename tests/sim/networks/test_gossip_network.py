"""The gossip network in virtual time: routes follow from what nodes advertise."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.sim.fabric import LinkQuality
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.cluster.virtual.simulated import SimulatedNode

NETWORK = load_spec("network: {type: gossip}").network


async def reaches(here: Sandbox, there: Sandbox) -> bool:
    result = await here.network.ping(there.ip, timeout=5)
    return result is not None and result.ok


def has_route(node: SimulatedNode, subnet: str) -> bool:
    return any(str(r.dst) == subnet and r.protocol == "gossip" for r in node.kernel.root.routes())


def test_the_largest_packet_of_a_pod_fits_the_network_between_nodes(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=2, later=2)
        for node in nodes:
            node.mtu = 1400
            node.start()
        await world.until(lambda: has_route(nodes[0], "10.244.1.0/24"), within_s=20)
        here, there = [await node.add_pod() for node in nodes]
        largest = here.ns.link("eth0").mtu - 28  # without the headers of IP and ICMP
        answer = await here.network.ping(there.ip, data=bytes(largest), timeout=5)
        assert answer is not None
        assert answer.ok

    simulate(scenario)


def test_pods_reach_each_other_and_members_are_listed(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        await world.until(lambda: has_route(nodes[0], "10.244.2.0/24"), within_s=1)
        pods = [await node.add_pod() for node in nodes]
        assert [pod.ip for pod in pods] == ["10.244.0.1", "10.244.1.1", "10.244.2.1"]
        for here in pods:
            for there in pods:
                assert await reaches(here, there)
        routes = await nodes[0].run("ip", "route")
        assert "10.244.1.0/24 via 172.17.4.202 dev tunl0 proto gossip onlink" in routes
        assert "blackhole 10.244.0.0/24 proto gossip" in routes
        members = await nodes[1].run("serf", "members")
        assert members.splitlines()[2] == (
            "node-2  172.17.4.203:7946  alive  "
            "addr=172.17.4.203,links=ok,podcidr=10.244.2.0/24,ports=8472,8473,role=node"
        )
        assert all(node.network.faults() == [] for node in nodes)

        sent = "Event 'deploy' dispatched! Coalescing enabled: true\n"
        assert await nodes[0].run("serf", "event", "deploy", "v2") == sent
        await world.until(lambda: any("serf event: deploy v2" in x for x in world.trace.lines))
        await world.until(lambda: world.loop.time() > 5)
        rtt = await nodes[0].run("serf", "rtt", "node-2")
        assert rtt.startswith("Estimated node-2 <-> node-0 rtt: 0.")
        assert await nodes[0].run("serf", "rtt", "x") == (
            'Could not find a coordinate for node "x"\n'
        )
        assert (await nodes[0].run("serf")).startswith("Usage: serf COMMAND")
        assert (await nodes[0].run("serf", "--version")).startswith("0.8.2")
        assert await nodes[0].run("serf", "tags", "-set", "x") == "Error: Invalid tag: 'x'\n"
        answers = await nodes[0].run("serf", "query", "-format=json", "-node=node-1", "load")
        assert json.loads(answers) == {"Acks": ["node-1"], "Responses": {}}

    simulate(scenario)


def test_routes_of_a_node_go_when_it_fails_and_return_with_it(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        first, _, third = nodes
        await world.until(lambda: has_route(first, "10.244.2.0/24"))
        await third.crash()
        await world.until(lambda: first.network.faults() == ["suspect: node-2"], within_s=6)
        assert has_route(first, "10.244.2.0/24")
        await world.until(lambda: first.network.faults() == ["failed: node-2"], within_s=10)
        await world.until(lambda: not has_route(first, "10.244.2.0/24"), within_s=1)
        third.start()
        await world.until(lambda: has_route(first, "10.244.2.0/24"), within_s=5)
        assert await reaches(await first.add_pod(), await third.add_pod())

    simulate(scenario)


@pytest.mark.slow
def test_plain_encrypted_members_find_a_dead_node_within_a_second(tmp_path: Path) -> None:
    options = "serf: false, encryption: true, profile: fast"
    network = load_spec(f"network: {{type: gossip, {options}}}").network

    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, network, tmp_path, count=5)
        first, second, *_ = nodes
        await world.until(lambda: has_route(first, "10.244.1.0/24"), within_s=1)
        assert await reaches(await first.add_pod(), await second.add_pod())
        assert "not found" in await first.run("serf", "members")
        # Before that it might still be starting.
        await world.until(lambda: world.loop.time() > 5)
        await second.crash()
        await world.until(lambda: not has_route(first, "10.244.1.0/24"), within_s=1)

    simulate(scenario)


def remember(root: Path, node: str, *subnets: str) -> None:
    """Let a node have had these subnets before."""
    path = root / node / "var/lib/gossip/subnet"
    path.parent.mkdir(parents=True)
    path.write_text("\n".join(subnets))


def subnets_of(node: SimulatedNode) -> list[str]:
    found: list[str] = node.network.status()["subnets"]
    return found


def test_subnets_stay_with_their_nodes_when_others_have_joined_or_left(tmp_path: Path) -> None:
    """Neither a restart nor a new node takes the place in the cluster file for what they have."""
    before = {"node-0": "10.244.0.0/24", "node-1": "10.244.2.0/24", "node-2": "10.244.3.0/24"}

    async def scenario(world: World) -> None:
        for name, subnet in before.items():
            remember(tmp_path, name, subnet)
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        later = nodes[0].add_node()
        later.start()
        await world.until(lambda: later.is_ready, within_s=20)
        (new,) = subnets_of(later)
        await world.until(lambda: all(has_route(node, new) for node in nodes), within_s=5)
        assert {node.name: subnets_of(node)[0] for node in nodes} == before
        assert new not in before.values()
        for node in (*nodes, later):
            for name, subnet in before.items():
                assert has_route(node, subnet), (node.name, name)
            assert node.network.faults() == []

    simulate(scenario)


def test_of_two_nodes_with_one_subnet_the_first_keeps_it(tmp_path: Path) -> None:
    async def scenario(world: World) -> bool:
        root = tmp_path / str(world.seed)
        for name in ("node-1", "node-2"):
            remember(root, name, "10.244.77.0/24")
        nodes = await start_nodes(world, NETWORK, root, count=3)
        if any("previous subnet" in fault for node in nodes for fault in node.network.faults()):
            return False  # with this seed, one node learned of the other before claiming
        await world.until(lambda: all(not node.network.faults() for node in nodes), within_s=5)
        await world.until(lambda: len({subnets_of(node)[0] for node in nodes}) == 3, within_s=5)
        assert subnets_of(nodes[1]) == ["10.244.77.0/24"]
        for node in nodes[:2]:
            subnet = subnets_of(nodes[2])[0]
            await world.until(lambda node=node, to=subnet: has_route(node, to), within_s=1)
        pods = [await node.add_pod() for node in nodes]
        assert await reaches(pods[1], pods[2])
        assert await reaches(pods[0], pods[2])
        return True

    assert any(simulate(scenario, seed=seed) for seed in range(50))


@pytest.mark.slow
def test_a_node_claims_more_subnets_when_full_and_releases_them(tmp_path: Path) -> None:
    network = load_spec("network: {type: gossip, podCIDR: 10.244.0.0/26, subnetLen: 30}").network

    async def scenario(world: World) -> None:
        first, second = await start_nodes(world, network, tmp_path, count=2)
        there = await second.add_pod()
        pods = [await first.add_pod() for _ in range(7)]
        assert subnets_of(first) == ["10.244.0.0/30", "10.244.0.8/30", "10.244.0.16/30"]
        assert len({pod.ip for pod in pods}) == 7
        assert pods[2].ip == "10.244.0.3"
        await world.until(lambda: has_route(second, "10.244.0.16/30"), within_s=1)
        assert await reaches(pods[-1], there)
        assert "blocks=10.244.0.8,16," in await second.run("serf", "members")
        for pod in pods[3:]:
            await first.delete_pod(pod)
        assert has_route(second, "10.244.0.16/30")
        await world.until(lambda: subnets_of(first) == ["10.244.0.0/30"], within_s=45)
        await world.until(lambda: not has_route(second, "10.244.0.8/30"), within_s=1)
        # All that is free, and not more.
        for _ in range(14 * 3):
            await first.add_pod()
        with pytest.raises(PodwireError, match=r"all 16 subnets of 10\.244\.0\.0/26 are in use"):
            await first.add_pod()
        assert not first.network.faults()

    simulate(scenario)


def test_a_returning_node_leaves_its_old_subnet_to_the_current_owner(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        remember(tmp_path, "node-0", "10.244.2.0/24", "10.244.9.0/24")
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        # The subnet of node-2 from the start: without the query, node-0 would have kept it.
        assert subnets_of(nodes[0]) == ["10.244.9.0/24"]
        assert subnets_of(nodes[2]) == ["10.244.2.0/24"]
        assert any("10.244.2.0/24, this node's previous subnet" in x for x in world.trace.lines)

    simulate(scenario)


@pytest.mark.slow
def test_pods_move_when_merging_halves_have_claimed_the_same_subnet(tmp_path: Path) -> None:
    network = load_spec("network: {type: gossip, podCIDR: 10.244.0.0/26, subnetLen: 30}").network

    async def scenario(world: World) -> bool:
        nodes = await start_nodes(world, network, tmp_path / str(world.seed), count=2)
        first, second = nodes
        world.fabric.partition([first.host], [second.host])
        await world.until(lambda: first.network.faults() and second.network.faults())
        # Each has a share of eight.
        for node, count in ((first, 10), (second, 5)):
            for _ in range(count * 3):
                await node.add_pod()
        before = {*subnets_of(first)}
        if len(both := before & {*subnets_of(second)}) != 1:
            return False  # the subnets beyond a node's share are random
        (shared,) = both
        world.fabric.heal()
        await world.until(lambda: not before & {*subnets_of(second)}, within_s=90)
        assert {*subnets_of(first)} == before
        await world.until(lambda: len(second.pods) == 15, within_s=1)
        ips = [pod.ip for node in nodes for pod in node.pods.values()]
        assert len({*ips}) == len(ips) == 45
        await world.until(lambda: has_route(second, shared), within_s=1)
        await world.until(lambda: all(has_route(first, s) for s in subnets_of(second)), within_s=1)
        moved = f"node-0 also claimed {shared} and keeps it; pods that got new addresses: 3"
        assert moved in second.network.faults()
        assert any(moved in line for line in world.trace.lines)
        for here in first.pods.values():
            assert await reaches(here, [*second.pods.values()][-1])
        await world.until(lambda: not second.network.faults(), within_s=400)
        return True

    assert any(simulate(scenario, seed=seed) for seed in range(50))


@pytest.mark.slow
def test_an_unresolvable_collision_is_reported_once(tmp_path: Path) -> None:
    text = "network: {type: gossip, podCIDR: 10.244.0.0/28, subnetLen: 29}\nnodes: 2"
    network = load_spec(text).network

    async def scenario(world: World) -> None:
        remember(tmp_path, "node-0", "10.244.0.8/29")
        world.fabric.default = LinkQuality(loss=1.0)
        first, second = await start_nodes(world, network, tmp_path, count=2)
        for _ in range(8):
            await first.add_pod()
        world.fabric.default = LinkQuality()
        both = "node-1 and node-0 both have 10.244.0.8/29"
        await world.until(lambda: both in second.network.faults(), within_s=60)
        for number in range(5):
            await first.run("serf", "tags", "-set", f"x={number}")
        await world.until(lambda: world.loop.time() > 40)
        assert subnets_of(second) == ["10.244.0.8/29"]
        told = [line for line in world.trace.lines if "no other subnet is free" in line]
        assert len(told) == 1

    simulate(scenario)


def test_a_node_keeps_its_routes_when_it_leaves_its_first_subnet(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        # node-0 cannot learn that node-1 has this subnet.
        remember(tmp_path, "node-0", "10.244.1.0/24")
        world.fabric.default = LinkQuality(loss=1.0)
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        first, second, third = nodes
        assert subnets_of(first) == subnets_of(second) == ["10.244.1.0/24"]
        old = await second.add_pod()
        world.fabric.default = LinkQuality()
        await world.until(lambda: subnets_of(second) == ["10.244.4.0/24"], within_s=60)
        await world.until(lambda: has_route(third, "10.244.4.0/24"), within_s=1)
        await world.until(lambda: has_route(second, "10.244.1.0/24"), within_s=1)
        (new,) = second.pods.values()
        assert (old.ip, new.ip) == ("10.244.1.1", "10.244.4.1")
        for other in (first, third):
            assert await reaches(new, await other.add_pod())
        told = "node-0 also claimed 10.244.1.0/24 and keeps it; this node now has 10.244.4.0/24"
        assert any(fault.startswith(told) for fault in second.network.faults())

    simulate(scenario)


def test_packets_detour_around_a_broken_link_and_return_to_it(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=4)
        first, second, *_ = nodes
        await world.until(lambda: has_route(first, "10.244.1.0/24"), within_s=1)
        here, there = await first.add_pod(), await second.add_pod()
        assert await reaches(here, there)
        world.fabric.partition([first.host], [second.host])
        since = world.loop.time()
        while (result := await here.network.ping(there.ip, timeout=0.2)) is None or not result.ok:
            pass
        assert world.loop.time() - since < 2
        (fault,) = first.network.faults()
        helper = fault.split()[4].rstrip(":")
        assert fault == f"node-1 is reachable through {helper}: no response on the direct link"
        gateway = next(f"172.17.4.{201 + n}" for n, node in enumerate(nodes) if node.name == helper)
        route = await first.run("ip", "route", "get", there.ip)
        assert f"via {gateway} dev tunl0" in route
        await world.until(lambda: second.network.faults(), within_s=2)

        for _ in range(50):
            assert await reaches(here, there)
        world.fabric.heal()
        await world.until(lambda: not first.network.faults(), within_s=2)
        assert "via 172.17.4.202 dev tunl0" in await first.run("ip", "route", "get", there.ip)
        assert await reaches(here, there)

    simulate(scenario)


@pytest.mark.slow
def test_both_sides_of_any_broken_link_find_a_detour_within_two_seconds(
    tmp_path: Path,
) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=50)
        await world.until(lambda: world.loop.time() > 3)
        pairs = [(nodes[at], nodes[49 - at]) for at in range(6)]
        pods = {node.name: await node.add_pod() for pair in pairs for node in pair}

        async def exchange(number: int, end: SimulatedNode, other: SimulatedNode) -> float:
            """Exchange packets, with a link fault in the middle; return how long they were lost."""
            here, there, cut_at = pods[end.name], pods[other.name], 5 + number * 0.3
            while world.loop.time() < cut_at:
                assert await reaches(here, there)
                await asyncio.sleep(0.25)
            world.fabric.partition([end.host], [other.host])
            since = world.loop.time()
            while (result := await here.network.ping(there.ip, timeout=0.25)) is None or (
                not result.ok
            ):
                pass
            return world.loop.time() - since

        took = await asyncio.gather(*(exchange(at, *pair) for at, pair in enumerate(pairs)))
        assert max(took) < 2, took
        for end, other in pairs:
            assert [fault.split()[0] for fault in end.network.faults()] == [other.name]
            assert [fault.split()[0] for fault in other.network.faults()] == [end.name]

    simulate(scenario)


@pytest.mark.slow
def test_nodes_that_start_together_know_each_other_and_send_few_packets(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=30)
        assert all(has_route(node, f"10.244.{n}.0/24") for node in nodes for n in range(30))
        await world.until(lambda: world.loop.time() > 5)
        packets = sum(node.kernel.root.device("eth0").tx.packets for node in nodes) / 30
        assert packets < 50
        assert all(not node.network.faults() for node in nodes)

    simulate(scenario)


def test_a_node_that_never_starts_has_failed(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=4, later=1)
        first, *_, late = nodes
        # It may still be starting.
        await world.until(lambda: world.loop.time() > 2.5)
        assert first.network.faults() == []
        await world.until(lambda: first.network.faults() == ["failed: node-3"], within_s=20)
        assert not has_route(first, "10.244.3.0/24")
        late.start()
        await world.until(lambda: has_route(first, "10.244.3.0/24"), within_s=5)
        assert first.network.faults() == []

    simulate(scenario)


def test_packets_do_not_loop_when_no_path_is_left(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        first, second, third = nodes
        await world.until(lambda: has_route(first, "10.244.2.0/24"), within_s=1)
        here, there = await first.add_pod(), await third.add_pod()
        world.fabric.partition([first.host], [third.host])
        await world.until(lambda: first.network.detours(), within_s=5)
        assert await reaches(here, there)
        # Each of the two would now send packets to the other, for as long as they believe it.
        world.fabric.partition([second.host], [third.host])
        sent = second.kernel.root.drops
        before = sum(counter.packets for counter in sent.values())
        assert not await reaches(here, there)
        assert sum(counter.packets for counter in sent.values()) - before < 10
        await world.until(lambda: not has_route(first, "10.244.2.0/24"), within_s=20)

    simulate(scenario)


def test_the_daemon_keeps_probing_after_its_tunnel_device_is_deleted(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        first, second = await start_nodes(world, NETWORK, tmp_path, count=2)
        await world.until(lambda: has_route(first, "10.244.1.0/24"), within_s=1)
        first.kernel.root.link_del("tunl0")
        await second.crash()
        await world.until(lambda: "failed: node-1" in first.network.faults(), within_s=20)

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.podwire(network="gossip", nodes=2, dns=False, time="virtual")
async def test_a_restarted_daemon_deletes_the_route_to_a_node_removed_in_its_absence(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    async with cluster.crash("node-0/gossip"):
        await cluster.remove_node("node-1")
        assert "10.244.1.0/24" in (await cluster.exec("node-0", "ip", "route")).stdout
    await asyncio.sleep(1)
    assert "10.244.1.0/24" not in (await cluster.exec("node-0", "ip", "route")).stdout


@pytest.mark.slow
@pytest.mark.podwire(network="gossip", nodes=3, dns=False, time="virtual", seed=1)
async def test_a_node_learns_of_a_removal_during_its_start(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    adding = asyncio.create_task(cluster.add_node())
    await asyncio.sleep(0.0001)
    # The cut delays the start, and keeps gossip itself from bringing the news.
    async with cluster.cut("node-3", "node-0,node-1,node-2", may_miss=True):
        await cluster.remove_node("node-1", force=True)
        assert not adding.done()
        await adding
        members = await cluster.exec("node-3", "serf", "members", "-status", "left")
    assert "node-1" in members.stdout


def test_daemons_can_bypass_the_emulated_kernels(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        one, _ = await start_nodes(world, NETWORK, tmp_path, count=2, direct=True)
        await world.until(lambda: has_route(one, "10.244.1.0/24"), within_s=20)
        assert world.fabric.sent[one.name].packets > 0

    simulate(scenario)
