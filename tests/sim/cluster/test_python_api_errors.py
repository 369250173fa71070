"""What ``podwire.Cluster`` does with failed machines, schedules and invalid arguments."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire import Cluster, PodwireError, UsageError
from podwire.cluster.virtual.cluster import until_ready
from podwire.networks import simulate
from podwire.testing.plugin.marker import settings_of

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_operations_on_a_failed_machine_name_the_fault(podwire_cluster: Cluster) -> None:
    c = podwire_cluster
    async with c.session(pod="p", node="node-1"):
        for fault, state in ((c.hang, "hangs"), (c.poweroff, "is powered"), (c.crash, "has crash")):
            async with fault("node-1"):
                for attempt in (
                    c.exec("node-1", "hostname"),
                    c.exec("p", "hostname"),
                    c.logs("p"),
                    c.trace("node-1", "node-0"),
                    c.trace("p", "node-0"),
                    c.capture("node-1").__aenter__(),
                    c.capture("p").__aenter__(),
                    c.crash("node-1").__aenter__(),
                ):
                    with pytest.raises(PodwireError, match=f"node-1 {state}") as caught:
                        await attempt
                    assert "podwire" not in str(caught.value)


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_a_timeout_describes_the_last_state(podwire_cluster: Cluster) -> None:
    c, image = podwire_cluster, "--image=nowhere.example/nothing"
    with pytest.raises(TimeoutError, match=r"pod/bad: not ready within 0.1 s: it does not exist"):
        await c.wait("pod/bad", timeout=0.1)
    await c.exec("node-0", "kubectl", "run", "bad", image)
    with pytest.raises(TimeoutError, match=r"Pending; bad: .*kubectl describe pod bad"):
        await c.wait("pod/bad", timeout=5)
    await c.exec("node-0", "kubectl", "create", "deployment", "bad", image)
    with pytest.raises(TimeoutError, match=r"0 of 1 are ready.*; pod/bad-.*: Pending"):
        await c.wait("deployment/bad", timeout=5)


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_scheduled_faults_of_one_machine_run_in_sequence(podwire_cluster: Cluster) -> None:
    c = podwire_cluster
    hang = {"at": "100ms", "for": "200ms", "hang": "node-0"}
    async with c.schedule([{"at": "300ms", "crash": "node-0"}, hang]):
        await asyncio.sleep(5)
        assert [str(each) for each in (await c.topology()).faults] == ["node-0 has crashed"]
    with pytest.raises(UsageError, match="overlaps its hang"):
        await c.schedule([hang, {"at": "200ms", "crash": "node-0"}]).__aenter__()
    names: Any = ["node-0"]
    for block in (c.cut(names, "etcd"), c.crash(names)):
        with pytest.raises(UsageError, match="expected a string"):
            await block.__aenter__()


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"impair": ["a"], "mtu": -5}, "mtu must be between"),
        ({"impair": ["a"]}, "needs at least one of"),
        ({"cut": "a", "mtu": 600}, "cut has no field 'mtu'"),
        ({"cut": "a", "one_way": "no"}, "true or false"),
        ({"cut": ["a", "a"]}, "both sides"),
        ({"cut": [["a"], "b"]}, "one or two names"),
        ({"slow": "a", "delay": "2m"}, "at most 60 s"),
        ({"poweroff": "dns"}, "applies only to nodes"),
        ({"hang": "a", "for": "-1s"}, "must not be negative"),
    ],
)
def test_a_schedule_is_checked_in_advance(entry: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError, match=rf"schedule\[0\].*{message}"):
        Cluster(time="virtual").schedule([{"at": "1h", **entry}])


def test_both_names_of_a_node_work_and_events_end_with_the_cluster(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("nodeNames: address\nnodes: [a, b]\ndns: false\n")

    async def read(cluster: Cluster) -> list[podwire.Event]:
        return [event async for event in cluster.events()]

    async def main() -> None:
        async with Cluster(file, time="virtual") as c:
            reader = asyncio.create_task(read(c))
            address = (await c.get("node/a"))["metadata"]["name"]
            assert address != "a"
            for name in ("a", address):
                assert (await c.exec(name, "hostname")).stdout == "a\n"
                async with c.session(pod=f"p{len(name)}", node=name), c.capture(name) as packets:
                    assert (await c.trace(name, "b")).delivered
                assert packets
                async with c.cut(name), c.hang(f"{name}/kube-proxy"), c.slow(name):
                    assert len((await c.topology()).faults) == 3
        assert isinstance((await reader)[0], podwire.Snapshot)

    podwire.run(main, time="virtual")


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_arguments_without_an_effect_are_reported(podwire_cluster: Cluster) -> None:
    c = podwire_cluster
    with pytest.raises(UsageError, match="takes no other arguments"):
        podwire.SyncCluster(cluster=c, clients=5)
    with pytest.raises(UsageError, match="unknown machine 'nope'"):
        (await c.topology()).delay_s("nope", "node-0")
    with pytest.raises(UsageError, match="reorder has no effect without delay"):
        c.impair("node-0", reorder=50)
    with pytest.raises(UsageError, match="reorder has no effect without delay"):
        c.impair("node-0", reorder=50, duplicate=1)


def test_the_arguments_of_the_marker_are_checked() -> None:
    def settings(*args: object, **options: object) -> dict[str, Any]:
        marker = pytest.mark.podwire(*args, **options).mark
        item: Any = SimpleNamespace(iter_markers=lambda _: [marker])
        return settings_of(item).cluster

    assert settings("a.yaml", nodes=1, seed=2) == {"file": "a.yaml", "nodes": 1}
    with pytest.raises(pytest.UsageError, match="did you mean 'clients'"):
        settings(client=1)
    with pytest.raises(pytest.UsageError, match="only the cluster file"):
        settings(2)


def test_a_failed_start_names_the_original_exception() -> None:
    error = ExceptionGroup("outer", [ExceptionGroup("inner", [RuntimeError("my bug")])])
    node: Any = SimpleNamespace(name="node-0", is_ready=False, is_leaving=False, error=error)
    with pytest.raises(PodwireError, match=r"^node-0 failed to start: RuntimeError: my bug$"):
        simulate(lambda world: until_ready(world, [node]))
