"""Startup continues while nodes still become ready, and reports what it waits for."""

from __future__ import annotations

import asyncio
import logging
import socket
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.supervisor import startup
from podwire.cluster.supervisor.daemon import Supervisor
from podwire.cluster.supervisor.zygote import ACCEPTS_NODES
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.sim.world import simulate

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.net.sim.world import World

SERVERS = ("etcd", "controlplane")


class Node:
    """The control socket of a node whose network is late."""

    def __init__(self, path: str) -> None:
        self._is_there = "node-" in path

    async def __aenter__(self) -> Node:
        if not self._is_there:
            raise FileNotFoundError
        return self

    async def __aexit__(self, *_: object) -> None:
        pass

    async def status(self) -> dict[str, list[str]]:
        return {"waiting_for": ["flanneld", "kubelet"]}


def start(folder: Path, roles: tuple[str, ...], steps: list[startup.Step]) -> float:
    """Let components of three nodes become ready, one per 100 s; return the startup time.

    A role such as "controlplane: STEP" only completes that step.
    """

    async def scenario(world: World) -> float:
        ours, zygote = socket.socketpair()
        with ours, zygote:
            plan = make_plan(load_spec(None), folder, 77)
            supervisor = Supervisor(plan, ours, logging.getLogger("test"), steps.append)
            for number, role in enumerate(roles, 1):
                name, _, step = role.partition(": ")
                ready = {"ready": name, "pid": 0, "info": ""}
                message = {"advanced": name, "step": step} if step else ready
                world.loop.call_later(100 * number, supervisor._handle, message)
            await supervisor._start.run()
        await asyncio.sleep(0)
        return world.loop.time()

    return simulate(scenario)


@pytest.fixture(autouse=True)
def _nodes_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(startup.Start, "_control", lambda _, role: Node(role))


def test_startup_continues_while_components_keep_becoming_ready(tmp_path: Path) -> None:
    steps: list[startup.Step] = []
    took_s = start(tmp_path, (*SERVERS, "node-1", "node-0", "node-2"), steps)
    assert took_s == pytest.approx(500)
    assert (0, 3, "controlplane and 3 more") in steps
    assert (1, 3, "node-0 (flanneld, kubelet) and 1 more") in steps


def test_a_component_that_keeps_restarting_does_not_prolong_startup(tmp_path: Path) -> None:
    steps: list[startup.Step] = []
    with pytest.raises(PodwireError, match=r"^not ready within 120 s: node-1, node-2$"):
        start(tmp_path, (*SERVERS, "node-0", "node-0", "node-1", "node-2"), steps)


def test_the_steps_of_a_server_prolong_startup(tmp_path: Path) -> None:
    plane = ("controlplane: it listens", "controlplane: it serves", "controlplane")
    took_s = start(tmp_path, ("etcd", *plane, "node-0", "node-1", "node-2"), [])
    assert took_s == pytest.approx(700)


def test_a_server_that_repeats_a_step_times_out_and_the_error_names_it(tmp_path: Path) -> None:
    plane = ("controlplane: it listens", "controlplane: it listens", "controlplane")
    with pytest.raises(PodwireError, match=r"node-2; last step of controlplane: it listens$"):
        start(tmp_path, ("etcd", *plane, "node-0", "node-1", "node-2"), [])


def test_a_node_whose_daemons_become_ready_prolongs_startup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def status(_: Node) -> dict[str, list[str]]:
        has_network = asyncio.get_running_loop().time() > 300
        return {"waiting_for": ["kubelet"] if has_network else ["flanneld", "kubelet"]}

    monkeypatch.setattr(Node, "status", status)
    took_s = start(tmp_path, (*SERVERS, "etcd", "node-0", "node-1", "node-2"), [])
    assert took_s == pytest.approx(600)


@pytest.mark.parametrize(
    ("nodes", "accepts_s", "expected_s"),
    [
        ("1", 5, 5),
        ("[{name: node-0}, {name: node-1, joinsLast: true}]", 5, 8),
        ("1", 90, startup.MAX_WAIT_FOR_REAL_SERVERS_S),
    ],
)
def test_nodes_start_while_the_real_controllers_do(
    tmp_path: Path, nodes: str, accepts_s: float, expected_s: float
) -> None:
    plan = make_plan(replace(load_spec(f"nodes: {nodes}"), kubernetes="/bin"), tmp_path, 77)
    messages = {
        0: {"ready": "etcd", "pid": 0, "info": ""},
        1: {"advanced": "controlplane", "step": "it listens"},
        accepts_s: {"advanced": "controlplane", "step": ACCEPTS_NODES},
        accepts_s + 3: {"ready": "controlplane", "pid": 0, "info": ""},
    }
    spawned_at: dict[str, float] = {}

    async def scenario(world: World) -> None:
        with socket.socket(socket.AF_UNIX) as channel:
            supervisor = Supervisor(plan, channel, logging.getLogger("test"), lambda step: None)
            start = supervisor._start
            start._spawn = lambda state: spawned_at.update({state.component: world.loop.time()})
            for at_s, message in messages.items():
                world.loop.call_later(at_s, supervisor._handle, message)
            world.loop.call_later(100, supervisor.stop)
            await start.run()
        await asyncio.sleep(0)

    simulate(scenario)
    assert spawned_at["node-0"] == pytest.approx(expected_s)
