"""podwire nodes reports what it waits for, and does not wait for what cannot happen."""

from __future__ import annotations

import argparse
import asyncio
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.cli.lifecycle import nodes
from podwire.cluster.client import node_drain, operator, scaling, storage_health
from podwire.cluster.faults.stores import FileStore
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.net.faults import (
    CRASH,
    KUBE_PROXY,
    Fault,
    Impairment,
    LinkFault,
    ProcessFault,
    machines,
)

if TYPE_CHECKING:
    from pathlib import Path

OPERATOR = operator.Operator("unit")
POD = {"metadata": {"name": "web-1", "namespace": "shop"}}
BUDGET = "Cannot evict pod as it would violate the pod's disruption budget."


class Api:
    """Allows an eviction at the third attempt."""

    attempts = 0

    async def create(self, *args: Any, **options: Any) -> None:
        self.attempts += 1
        if self.attempts < 3:
            raise ApiError(429, "TooManyRequests", BUDGET)


async def test_a_budget_that_forbids_evictions_is_named_once(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_drain, "POLL_S", 0)
    api = Api()
    await node_drain._evict(OPERATOR, cast("Any", api), POD)
    assert api.attempts == 3
    said = capsys.readouterr()
    assert said.out == "evicting pod shop/web-1\n"
    assert said.err == f"waiting: {BUDGET} (--force does not wait)\n"


def node(name: str, fault: str = "") -> dict[str, Any]:
    return {"name": name, "ip": name, "fault": fault, "pid": 0, "pause_s": 0}


def status_of(directory: Path, *entries: dict[str, Any]) -> dict[str, Any]:
    return {
        "name": "unit",
        "directory": str(directory),
        "supervisor": {"pid": 1},
        "etcd": {"name": "etcd", "ready": True},
        "controlplane": {"name": "controlplane"},
        "nodes": [*entries],
        "clients": [],
        "routers": [],
        "topology": {"machines": []},
    }


@pytest.mark.parametrize(
    ("fault", "cut", "is_unreachable"),
    [
        ("hang", None, True),
        ("", LinkFault(machines("a")), True),
        ("", LinkFault(machines("controlplane"), machines("a"), one_way=True), True),
        ("", LinkFault(machines("a"), machines("b")), False),
        ("", LinkFault(machines("a"), (), Impairment(loss=10)), False),
        ("", ProcessFault(CRASH, "a", KUBE_PROXY), False),
        ("crash", LinkFault(machines("a")), False),
        ("poweroff", None, False),
    ],
)
def test_only_a_hung_or_partitioned_node_blocks_a_drain(
    tmp_path: Path,
    fault: str,
    cut: Fault | None,
    *,
    is_unreachable: bool,
) -> None:
    FileStore(tmp_path).change(lambda _: (cut,) if cut else ())
    status = status_of(tmp_path, node("a", fault), node("b"))
    assert bool(node_drain._why_unreachable(OPERATOR, status, "a")) == is_unreachable
    assert node_drain._is_dead(status, "a") == (fault in ("crash", "poweroff"))


@pytest.mark.parametrize("action", ["add", "remove"])
def test_a_repeated_name_is_rejected_before_any_change(action: str) -> None:
    with pytest.raises(UsageError, match="'a' is listed more than once"):
        nodes.run(argparse.Namespace(action=action, nodes=["a", "b", "a"], ip="", name="unit"))


class Supervisor:
    """Starts nodes that never become ready."""

    def __init__(self) -> None:
        self.names = ["node-0"]

    async def __aenter__(self) -> Supervisor:
        return self

    async def __aexit__(self, *exception: object) -> None:
        pass

    async def add_node(self, node: str, *_: object) -> None:
        self.names.append(node or "node-1")
        await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("full_with_nodes", "wanted", "message", "added"),
    [
        (1, [], "disk full; no node was added", []),
        (2, [], "disk full; node-1 remains in the cluster", ["node-1"]),
        (2, ["a", "b"], "disk full; a remains in the cluster .*; not added: b", ["a"]),
    ],
)
async def test_adding_nodes_names_a_full_disk_and_what_remains(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    full_with_nodes: int,
    wanted: list[str],
    message: str,
    added: list[str],
) -> None:
    supervisor = Supervisor()

    async def fetch_status(_: object) -> dict[str, Any]:
        return status_of(tmp_path, *map(node, supervisor.names))

    async def etcd_faults(_: object) -> list[str]:
        return ["disk full"] if len(supervisor.names) >= full_with_nodes else []

    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    monkeypatch.setattr(scaling, "FAULT_POLL_S", 0)
    monkeypatch.setattr(operator, "fetch_status", fetch_status)
    monkeypatch.setattr(operator, "supervisor_of", lambda _: supervisor)
    monkeypatch.setattr(storage_health, "etcd_faults", etcd_faults)
    with pytest.raises(PodwireError, match=message):
        await scaling.add_nodes(OPERATOR, await OPERATOR.status(), wanted or [""])
    assert supervisor.names[1:] == added
