"""The supervisor and the zygote with idle components: start, crash, restart, shutdown."""

from __future__ import annotations

import asyncio
import functools
import logging
import os
import signal
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.state.issuance import write_credentials
from podwire.cluster.supervisor import daemon as supervisor_module
from podwire.cluster.supervisor.daemon import Supervisor
from podwire.cluster.supervisor.process import run_component
from podwire.cluster.supervisor.zygote import NODES, start_zygote
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.sockets.control import ControlClient
from tests.support import waiting

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.component_state import ComponentState
    from podwire.cluster.supervisor.startup import Step
    from podwire.cluster.supervisor.zygote import Child, Preparations
    from podwire.emulator.host.role import RoleEnv


async def idle(env: RoleEnv) -> None:
    env.ready("idling")
    await asyncio.Event().wait()


async def refuse(env: RoleEnv) -> None:
    raise UsageError("127.0.0.1:6443: address already in use")


def idle_child(child: Child) -> int:
    return run_component(
        idle,
        name=child.component,
        on_ready=child.ready,
        on_failed=child.failed,
        lifeline=child.lifeline,
    )


def child_with_a_taken_port(child: Child) -> int:
    return run_component(
        refuse if child.component == "controlplane" else idle,
        name=child.component,
        on_ready=child.ready,
        on_failed=child.failed,
        lifeline=child.lifeline,
    )


def plan_in(directory: Path) -> ClusterPlan:
    for part in ("run", "logs", "nodes", "pki"):
        (directory / part).mkdir(exist_ok=True)
    return make_plan(load_spec("nodes: 2"), directory, 77)


def alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


# Some states last for only one turn of the supervisor's loop.
until = functools.partial(waiting.until, within_s=30, every_s=0)


def supervise(
    tmp_path: Path,
    run_child: Callable[[Child], int],
    scenario: Callable[[Supervisor], object] | None,
    preparations: Preparations | None = None,
    credentials: Callable[[], Awaitable[None]] | None = None,
) -> list[Step]:
    plan = plan_in(tmp_path)
    channel, zygote = start_zygote(run_child, preparations=preparations)
    progress: list[Step] = []

    async def main() -> None:
        up = asyncio.Event()
        supervisor = Supervisor(
            plan,
            channel,
            logging.getLogger("test"),
            progress.append,
            credentials=credentials,
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(supervisor.run(up.set))
            if scenario is not None:
                await up.wait()
                outcome = scenario(supervisor)
                assert asyncio.iscoroutine(outcome)
                await outcome
                supervisor.stop()

    try:
        asyncio.run(main())
    finally:
        assert os.waitpid(zygote, 0) == (zygote, 0)
    return progress


def test_all_components_start_with_etcd_first_and_exit_when_stopped(tmp_path: Path) -> None:
    pids: list[int] = []

    async def scenario(supervisor: Supervisor) -> None:
        status = supervisor.status()
        assert status["up"]
        pids.extend(node["pid"] for node in status["nodes"])
        pids.append(status["etcd"]["pid"])
        assert all(node["ready"] for node in status["nodes"])
        assert all(map(alive, pids))

    progress = supervise(tmp_path, idle_child, scenario)
    assert progress[0] == (0, 2, "controlplane and 2 more")
    assert progress[-1] == (2, 2, "")
    assert not any(map(alive, pids))
    assert list((tmp_path / "run").iterdir()) == []


def test_a_killed_component_restarts_and_is_counted(tmp_path: Path) -> None:
    async def scenario(supervisor: Supervisor) -> None:
        node = supervisor.components["node-1"]
        first = node.pid
        os.kill(first, signal.SIGKILL)
        await until(lambda: node.ready and node.pid not in (0, first))
        assert (node.restarts, node.last_exit) == (1, "killed by SIGKILL")
        assert supervisor.components["node-0"].restarts == 0

    supervise(tmp_path, idle_child, scenario)


@pytest.fixture
def without_leases(monkeypatch: pytest.MonkeyPatch) -> None:
    """The idle etcd does not listen, and has no subnet leases to release."""

    async def release_node(*_: object) -> None:
        pass

    monkeypatch.setattr("podwire.cluster.supervisor.node_changes.release_node", release_node)


@pytest.mark.usefixtures("without_leases")
def test_nodes_join_and_leave_at_the_same_time(tmp_path: Path) -> None:
    async def scenario(supervisor: Supervisor) -> None:
        def names() -> list[str]:
            return [node["name"] for node in supervisor.status()["nodes"]]

        async with ControlClient(str(tmp_path / "run" / "supervisor.sock")) as client:
            await asyncio.gather(
                client.call("remove_node", node="node-0"),
                client.call("add_node", node="late", ip=""),
            )
            assert names() == ["node-1", "late"]
            answers = await asyncio.gather(
                *(client.call("remove_node", node=name) for name in ("late", "late", "node-1")),
                return_exceptions=True,
            )
            assert names() == ["node-1"]
        assert [str(answer) for answer in answers] == [
            "None",
            "unknown node 'late' (available: node-1)",
            "node-1 is the only node",
        ]

    supervise(tmp_path, idle_child, scenario)


@pytest.mark.usefixtures("without_leases")
def test_a_node_leaves_although_the_caller_does_not_wait(tmp_path: Path) -> None:
    async def scenario(supervisor: Supervisor) -> None:
        async with ControlClient(str(tmp_path / "run" / "supervisor.sock")) as client:
            leaving = asyncio.create_task(client.call("remove_node", node="node-0"))
            await until(lambda: supervisor.components["node-0"].is_leaving)
            leaving.cancel()
        await until(lambda: [*supervisor.components] == ["etcd", "controlplane", "node-1"])
        await until(lambda: not (tmp_path / "nodes" / "node-0").exists())

    (tmp_path / "nodes" / "node-0").mkdir(parents=True)
    supervise(tmp_path, idle_child, scenario)


def test_a_component_healed_twice_concurrently_starts_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[str] = []
    spawn = Supervisor.spawn

    def count(supervisor: Supervisor, state: ComponentState) -> None:
        started.append(state.component)
        spawn(supervisor, state)

    async def scenario(supervisor: Supervisor) -> None:
        async with ControlClient(str(tmp_path / "run" / "supervisor.sock")) as client:
            await client.call("fail", role="node-0", fault="poweroff", delay_s=0.0)
            await asyncio.gather(*(client.call("heal", role="node-0") for _ in range(2)))

    monkeypatch.setattr(Supervisor, "spawn", count)
    supervise(tmp_path, idle_child, scenario)
    assert started == ["etcd", "controlplane", "node-0", "node-1", "node-0"]


def test_restart_backoff_grows_unless_the_component_was_stable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits: list[float] = []

    async def scenario(supervisor: Supervisor) -> None:
        node = supervisor.components["node-1"]
        for number, stable_after_s in enumerate((10.0, 10.0, 0.0), 1):
            monkeypatch.setattr(supervisor_module, "STABLE_AFTER_S", stable_after_s)
            os.kill(node.pid, signal.SIGKILL)
            await until(lambda number=number: node.restarts == number)  # type: ignore[misc]
            waits.append(node.backoff_s / 2)
            await until(lambda: node.ready)

    supervise(tmp_path, idle_child, scenario)
    assert waits == [0.1, 0.2, 0.1]


def test_a_component_that_was_stable_restarts_immediately(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor_module, "STABLE_AFTER_S", 0.0)
    # Longer than the scenario waits.
    monkeypatch.setattr(supervisor_module, "RESTART", BackoffPolicy(60.0, 60.0))

    async def scenario(supervisor: Supervisor) -> None:
        for name in ("etcd", "node-1"):
            component = supervisor.components[name]
            first = component.pid
            os.kill(first, signal.SIGKILL)
            await until(
                lambda component=component, first=first: component.ready and component.pid != first
            )  # type: ignore[misc]

    supervise(tmp_path, idle_child, scenario)


def test_a_usage_error_after_startup_is_treated_as_a_crash(tmp_path: Path) -> None:
    wrong = tmp_path / "wrong"

    async def refuse_later(env: RoleEnv) -> None:
        env.ready("for now")
        while not wrong.exists():
            await asyncio.sleep(0.01)
        wrong.unlink()
        raise UsageError("/nowhere: no such directory")

    def child(child: Child) -> int:
        return run_component(
            refuse_later if child.component == "node-0" else idle,
            name=child.component,
            on_ready=child.ready,
            on_failed=child.failed,
            lifeline=child.lifeline,
        )

    async def scenario(supervisor: Supervisor) -> None:
        node = supervisor.components["node-0"]
        wrong.touch()
        await until(lambda: node.restarts == 1 and node.ready)
        assert node.last_exit == "exit status 2: /nowhere: no such directory"

    supervise(tmp_path, child, scenario)


@pytest.mark.expected_traceback("ValueError: a bug")
def test_repeated_identical_crashes_of_a_component_abort_startup(tmp_path: Path) -> None:
    tries = tmp_path / "tries"

    async def crash(env: RoleEnv) -> None:
        with tries.open("a") as file:
            file.write(".")
        raise ValueError("a bug")

    def child(child: Child) -> int:
        return run_component(
            crash if child.component == "node-0" else idle,
            name=child.component,
            on_ready=child.ready,
            on_failed=child.failed,
            lifeline=child.lifeline,
        )

    with pytest.raises(ExceptionGroup) as caught:
        supervise(tmp_path, child, None)
    (error,) = caught.value.exceptions
    assert str(error).startswith(f"node-0 crashed 5 times with ValueError: a bug ({__file__}:")
    assert not isinstance(error, UsageError)
    assert tries.read_text() == "....."


def test_nodes_stop_before_the_control_plane_and_etcd_stops_last(tmp_path: Path) -> None:
    ended = tmp_path / "ended"

    async def tell(env: RoleEnv) -> None:
        name = env.log.name.rpartition(".")[2]
        env.ready("idling")
        try:
            await asyncio.Event().wait()
        finally:
            with ended.open("a") as file:
                file.write(f"{name}\n")

    def child(child: Child) -> int:
        return run_component(
            tell,
            name=child.component,
            on_ready=child.ready,
            on_failed=child.failed,
            lifeline=child.lifeline,
        )

    async def scenario(supervisor: Supervisor) -> None:
        assert not ended.exists()

    supervise(tmp_path, child, scenario)
    *nodes, last_but_one, last = ended.read_text().split()
    assert sorted(nodes) == ["node-0", "node-1"]
    assert (last_but_one, last) == ("controlplane", "etcd")


def test_a_component_that_does_not_exit_is_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor_module, "STOP_GRACE_S", 0.2)
    made: list[Supervisor] = []

    def ignores_sigterm(child: Child) -> int:
        if child.component != "node-0":
            return idle_child(child)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        child.ready("ignores_sigterm")
        while True:
            signal.pause()

    async def scenario(supervisor: Supervisor) -> None:
        made.append(supervisor)

    supervise(tmp_path, ignores_sigterm, scenario)
    assert {name: state.pid for name, state in made[0].components.items()} == dict.fromkeys(
        made[0].components, 0
    )


def test_a_usage_error_in_a_component_fails_startup_with_its_message(tmp_path: Path) -> None:
    with pytest.raises(BaseExceptionGroup) as caught:
        supervise(tmp_path, child_with_a_taken_port, None)
    (error,) = caught.value.exceptions
    assert isinstance(error, UsageError)
    assert str(error) == "controlplane: 127.0.0.1:6443: address already in use"


def test_credentials_are_private_and_created_once(tmp_path: Path) -> None:
    plan = plan_in(tmp_path)
    write_credentials(plan)
    first = {path.name: path.read_bytes() for path in (tmp_path / "pki").iterdir()}
    for name in ("ca.key", "apiserver.key", "admin.key", "kubelet.key", "tokens.csv"):
        assert (tmp_path / "pki" / name).stat().st_mode & 0o777 == 0o600
    assert plan.kubeconfig.stat().st_mode & 0o777 == 0o600
    write_credentials(plan)
    assert {path.name: path.read_bytes() for path in (tmp_path / "pki").iterdir()} == first


def test_a_component_killed_by_an_unnamed_signal_also_restarts(tmp_path: Path) -> None:
    async def scenario(supervisor: Supervisor) -> None:
        state = supervisor.components["node-0"]
        os.kill(state.pid, signal.SIGRTMIN + 6)
        await until(lambda: state.restarts == 1 and state.ready)
        assert state.last_exit == f"killed by signal {signal.SIGRTMIN + 6}"

    supervise(tmp_path, idle_child, scenario)


def test_a_failed_fork_affects_only_one_component(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real, forks = os.fork, []

    def fork() -> int:
        forks.append(1)
        if len(forks) == 3:  # the zygote, etcd, then what this test is about
            raise BlockingIOError(11, "Resource temporarily unavailable")
        return real()

    monkeypatch.setattr(os, "fork", fork)

    async def scenario(supervisor: Supervisor) -> None:
        counted = {name: state.restarts for name, state in supervisor.components.items()}
        assert counted == {"etcd": 0, "controlplane": 1, "node-0": 0, "node-1": 0}
        last = supervisor.components["controlplane"].last_exit
        assert last.startswith("exit status 1: cannot fork: Resource temporarily unavailable; ")

    supervise(tmp_path, idle_child, scenario)


def test_an_error_before_a_component_opens_its_log_is_reported(tmp_path: Path) -> None:
    def broken_child(child: Child) -> int:
        raise ImportError("half a module")

    with pytest.raises(ExceptionGroup) as caught:
        supervise(tmp_path, broken_child, None)
    (error,) = caught.value.exceptions
    assert str(error) == "etcd crashed 5 times with ImportError: half a module"
    assert "half a module" in (tmp_path / "logs" / "etcd.log").read_text()


def test_each_component_is_forked_after_its_preparation_steps(tmp_path: Path) -> None:
    done: list[str] = []
    steps = ("etcd", "controlplane", NODES)
    preparations = {step: functools.partial(done.append, step) for step in steps}

    def child(child: Child) -> int:
        (tmp_path / child.component).write_text(" ".join(done))
        return idle_child(child)

    supervise(tmp_path, child, idle_scenario, preparations)
    assert done == []  # they run in the zygote
    assert (tmp_path / "etcd").read_text() == "etcd"
    assert (tmp_path / "controlplane").read_text() == "etcd controlplane"
    assert (tmp_path / "node-1").read_text() == "etcd controlplane "


@pytest.mark.parametrize("error", [PodwireError("no plan"), UsageError("no plan"), KeyError("x")])
def test_a_failed_preparation_step_aborts_startup(tmp_path: Path, error: Exception) -> None:
    def fail() -> None:
        raise error

    with pytest.raises(ExceptionGroup) as caught:
        supervise(tmp_path, idle_child, None, {"controlplane": fail, NODES: lambda: None})
    (found,) = caught.value.exceptions
    assert isinstance(found, UsageError) == isinstance(error, UsageError)
    assert str(found) == ("KeyError: 'x'" if isinstance(error, KeyError) else "no plan")


def test_only_etcd_starts_before_the_credentials_exist(tmp_path: Path) -> None:
    started: list[str] = []

    async def credentials() -> None:
        await until((tmp_path / "etcd").exists)
        started.extend(name for name in ("controlplane", "node-0") if (tmp_path / name).exists())

    def child(child: Child) -> int:
        (tmp_path / child.component).touch()
        return idle_child(child)

    supervise(tmp_path, child, idle_scenario, credentials=credentials)
    assert (tmp_path / "controlplane").exists()
    assert started == []


async def idle_scenario(supervisor: Supervisor) -> None:
    """Stop as soon as the cluster is up."""
