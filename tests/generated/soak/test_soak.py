"""A short soak on each network, and proof that each of its invariants can fail."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pytest

import podwire
from podwire.emulator.base.fault_kinds import KINDS
from podwire.testing.search.core.steps import MS, SECOND
from tests.generated.recovered.addresses import (
    Claim,
    Kernel,
    State,
    violations_of,
)
from tests.generated.recovered.objects import Pod, Violation
from tests.generated.soak import runner
from tests.generated.soak.operations import idle_pod
from tests.generated.soak.sequences import (
    OPERATIONS,
    SoakStep,
    draw_sequence,
    format_steps,
    parse_steps,
)
from tests.generated.soak.setups import SETUPS
from tests.generated.soak.state import LEASES

SUBNET, OTHER_SUBNET = IPv4Network("10.9.0.0/30"), IPv4Network("10.9.0.4/30")
IP, OTHER_IP = IPv4Address("10.9.0.1"), IPv4Address("10.9.0.2")
KERNEL = Kernel([IP], [], [SUBNET], {"a"}, veths=1)
CLAIM, POD = Claim(SUBNET, "a"), Pod("web", "a", IP)
HEALTHY = State({"a": True}, [POD], {"a": KERNEL}, {CLAIM}, [IP])


def with_kernel(**fields: Any) -> State:
    return replace(HEALTHY, kernels={"a": KERNEL._replace(**fields)})


def names(violations: list[Violation]) -> set[str]:
    return {each.invariant for each in violations}


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (HEALTHY, ""),
        (with_kernel(own_addresses=[IP]), "duplicate-address"),
        (replace(HEALTHY, claims={CLAIM, Claim(SUBNET.supernet(), "a")}), "duplicate-subnet"),
        (replace(HEALTHY, pods=[POD, Pod("stale", "a", IP)]), "duplicate-address"),
        (replace(HEALTHY, nodes={"a": False}), "node"),
        (replace(HEALTHY, nodes={"a": True, "gone": True}), "node"),
        (replace(HEALTHY, pods=[POD, Pod("new", "a", None)]), "pod"),
        (replace(HEALTHY, claims={CLAIM, Claim(OTHER_SUBNET, "gone")}), "leftover-subnet"),
        (replace(HEALTHY, claims={CLAIM, Claim(OTHER_SUBNET, "a")}), "leftover-subnet"),
        (replace(HEALTHY, claims={CLAIM, Claim(OTHER_SUBNET, "")}), "leftover-subnet"),
        (replace(HEALTHY, allocated=[IP, OTHER_IP]), "leftover-address"),
        (replace(HEALTHY, allocated=[]), "unallocated-address"),
        (replace(HEALTHY, pods=[]), "leftover-address leftover-device"),
        (with_kernel(routes=[OTHER_SUBNET]), "leftover-route"),
        (with_kernel(routes=[IPv4Network(OTHER_IP)]), "leftover-route"),
        (with_kernel(next_hops={"172.17.4.209"}), "leftover-route"),
    ],
)
def test_each_defect_of_a_state_violates_its_invariant(state: State, expected: str) -> None:
    assert names(violations_of(state)) == {*expected.split()}


def test_a_few_seeds_draw_every_kind_of_step_and_can_be_replayed() -> None:
    steps = tuple(step for seed in range(25) for step in draw_sequence("flannel", seed))
    assert {step.fault for step in steps} == {*KINDS, *OPERATIONS}
    assert parse_steps(format_steps(steps)) == steps


def test_shrinking_keeps_only_the_step_that_matters(monkeypatch: pytest.MonkeyPatch) -> None:
    def run_sequence(network: str, seed: int, steps: Any) -> runner.Result:
        return runner.Result([Violation("pod", "") for step in steps if step.fault == "flap"])

    monkeypatch.setattr(runner, "run_sequence", run_sequence)
    [step] = runner.shrunk("weave", 0, draw_sequence("weave", 0, 60), "pod", max_runs=100)
    assert (step.fault, step.at_us) == ("flap", 0)


def test_an_exception_in_the_background_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run(*_: object) -> None:
        asyncio.get_running_loop().call_soon(int, "no number")
        await asyncio.sleep(0)

    monkeypatch.setattr(runner.Soak, "run", run)
    assert names(runner.run_sequence("flannel", 0, ()).violations) == {"exception"}


@pytest.mark.slow
@pytest.mark.thorough("calico", "gossip", "weave")
@pytest.mark.parametrize("network", SETUPS)
def test_damage_to_a_running_cluster_is_noticed(network: str) -> None:
    async def scenario() -> None:
        async with runner.started(network, 0, runner.Result()) as soak:
            cluster = soak.cluster
            await soak.recover()
            async with cluster.cut("on-node-0", "on-node-1"):
                assert names(await soak.check_all()) == {"unreachable"}
            async with cluster.crash("node-1/kube-proxy"):
                assert names(await soak.check_all()) == {"diagnose"}
            ip = (await cluster.get("pod/on-node-0"))["status"]["podIP"]
            damage = f"ip addr add {ip}/32 dev lo; ip route add 10.9.0.128/25 dev eth0"
            await cluster.exec("node-1", "sh", "-c", damage)
            assert names(await soak.check_all()) == {"duplicate-address", "leftover-route"}

    podwire.run(scenario, time="virtual")


@pytest.mark.thorough("calico", "weave")
@pytest.mark.slow
@pytest.mark.parametrize("network", SETUPS)
def test_a_short_sequence_ends_with_all_invariants(network: str) -> None:
    assert runner.run_sequence(network, 0, draw_sequence(network, 0, 8)).violations == []


@pytest.mark.slow
def test_weave_reclaims_the_ranges_of_a_node_that_was_removed_during_a_partition() -> None:
    steps = (
        SoakStep(6 * SECOND, 20 * SECOND, "cut", ("node-2", "node-0,node-1")),
        SoakStep(7 * SECOND, 0, "remove", ("node-2",), (("force", True),)),
    )
    result = runner.run_sequence("weave", 0, steps)
    assert (result.violations, result.remedied) == ([], [])
    assert sum("taken over" in line for line in result.log) == 1


@pytest.mark.slow
def test_a_hung_gossip_daemon_does_not_take_a_subnet_that_it_must_cede() -> None:
    steps = (
        SoakStep(0, 20 * SECOND, "hang", ("node-2/gossip",)),
        SoakStep(SECOND, 0, "remove", ("node-1",), (("force", True),)),
        SoakStep(5 * SECOND, SECOND, "fill", ("node-2",), (("pods", 22), ("end", "keep"))),
    )
    result = runner.run_sequence("gossip", 0, steps)
    assert sum("node-2" in line and "claiming 10.9.0.4/30" in line for line in result.log) == 1
    assert result.violations == []


@pytest.mark.slow
def test_a_calico_node_that_reaches_the_api_server_late_registers_again() -> None:
    steps = (
        SoakStep(0, 0, "remove", ("node-2",), (("force", True),)),
        SoakStep(4 * SECOND, 2 * SECOND, "crash", ("controlplane",)),
        SoakStep(5 * SECOND, 0, "join", ("node-3",)),
        SoakStep(5500 * MS, 140 * SECOND, "cut", ("node-3", "controlplane")),
    )
    result = runner.run_sequence("calico", 0, steps)
    assert any("does not exist: Node(node-3)" in line for line in result.log)
    assert result.violations == []


async def found_second_ring(soak: runner.Soak) -> None:
    """Let the majority of Weave's peers lose their disks, and start while the other one is down."""
    cluster = soak.cluster
    for node in ("node-1", "node-2"):
        await cluster.exec(node, "sh", "-c", "systemctl stop weave; rm /var/lib/weave/*")
    async with cluster.crash("node-0"):
        await asyncio.gather(restart(cluster, "node-1"), restart(cluster, "node-2"))


async def restart(cluster: podwire.Cluster, node: str) -> None:
    async with cluster.crash(node):
        pass


async def take_expired_subnet(soak: runner.Soak) -> None:
    """Lease the flannel subnet of a running node to another address, until it has a new one."""
    await soak.cluster.apply(idle_pod("old", "node-1", "old"))
    await soak.cluster.wait("pod/old")
    [subnet] = (each.subnet for each in (await soak.reader.read()).claims if each.owner == "node-1")
    key = LEASES + str(subnet).replace("/", "-").encode()
    await soak.reader.etcd.put(key, b'{"PublicIP": "172.17.4.250"}')
    await asyncio.sleep(5)
    await soak.reader.etcd.delete(key)


async def join_full_cluster(soak: runner.Soak) -> None:
    """Add a node after the pods of another one have taken all of gossip's free subnets."""
    await soak.cluster.apply([idle_pod(f"fill-{each}", "node-0", "fill") for each in range(16)])
    await soak.cluster.wait("pod/fill-15")
    await soak.cluster.add_node("node-3")


@pytest.mark.slow
@pytest.mark.thorough("gossip")
@pytest.mark.parametrize(
    ("network", "damage", "cause"),
    [
        pytest.param("flannel", take_expired_subnet, "node-1 has lost its lease", id="flannel"),
        pytest.param("weave", found_second_ring, "Weave's peers disagree", id="weave"),
        pytest.param("gossip", join_full_cluster, "node-3 uses node-0's subnet", id="gossip"),
    ],
)
def test_a_known_failure_is_explained_and_its_remedy_works(
    network: str, damage: Any, cause: str
) -> None:
    result = runner.Result()

    async def scenario() -> None:
        async with runner.started(network, 0, result) as soak:
            await damage(soak)
            await soak.recover()

    podwire.run(scenario, time="virtual")
    assert result.violations == []
    [remedied] = result.remedied
    assert remedied.startswith(cause)


@pytest.mark.slow
def test_pods_that_start_before_flanneld_move_if_their_subnet_was_taken() -> None:
    result = runner.Result()

    async def scenario() -> None:
        async with runner.started("flannel", 0, result) as soak:
            cluster, claims = soak.cluster, (await soak.reader.read()).claims
            [subnet] = (each.subnet for each in claims if each.owner == "node-1")
            key = LEASES + str(subnet).replace("/", "-").encode()
            async with cluster.crash("node-1/flanneld"):
                await soak.reader.etcd.put(key, b'{"PublicIP": "172.17.4.250"}')
                await restart(cluster, "node-1")
                await cluster.apply(idle_pod("early", "node-1", "early"))
                assert IPv4Address((await cluster.wait("pod/early"))["status"]["podIP"]) in subnet
            await asyncio.sleep(5)
            await soak.reader.etcd.delete(key)
            await soak.recover()

    podwire.run(scenario, time="virtual")
    assert (result.violations, result.remedied) == ([], [])
