"""Sizes that cannot work are rejected before anything starts."""

from __future__ import annotations

import logging
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import MAX_ADDED, make_plan
from podwire.cluster.supervisor import membership
from podwire.cluster.supervisor.laptop import plan_laptop
from podwire.cluster.supervisor.node_changes import ProcessChanges
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.control import Call

if TYPE_CHECKING:
    from pathlib import Path


def test_weave_warns_above_200_nodes() -> None:
    network = load_spec("{nodes: 201, network: weave}").network
    assert network.size_warning(200) is None
    assert "up to 200 nodes" in network.size_warning(201)


async def test_a_node_that_the_certificate_does_not_name_is_rejected(tmp_path: Path) -> None:
    supervisor = SimpleNamespace(
        laptop=None, plan=make_plan(load_spec("nodes: 1"), tmp_path, 7), was_up=True
    )
    supervisor.components = {}
    add = ProcessChanges(supervisor, logging.getLogger("supervisor")).handlers["add_node"]
    for _ in range(MAX_ADDED):
        supervisor.plan = membership.add_node(supervisor.plan, "", "")
    with pytest.raises(UsageError, match=r"at most 64 nodes.*'podwire stop' and 'podwire start'"):
        await add(Call("add_node", {"node": "", "ip": ""}))
    assert len(supervisor.plan.nodes) == 1 + MAX_ADDED


@pytest.mark.parametrize(
    "following",
    [["node-0"], ["Bad_Name"], ["etcd"], ["laptop"], [f"n{each}" for each in range(MAX_ADDED)]],
)
async def test_no_node_is_added_if_a_later_one_is_rejected(
    tmp_path: Path, following: list[str]
) -> None:
    plan = make_plan(load_spec("nodes: 1"), tmp_path, 7)
    supervisor = SimpleNamespace(laptop=plan_laptop(plan), plan=plan, was_up=True)
    add = ProcessChanges(supervisor, logging.getLogger("supervisor")).handlers["add_node"]
    with pytest.raises(UsageError):
        await add(Call("add_node", {"node": "first", "ip": "", "following": following}))
    assert supervisor.plan is plan
    assert not (tmp_path / "nodes" / "first").exists()


async def test_a_subnet_that_cannot_be_released_gives_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*arguments: object) -> None:
        raise ConnectionResetError("reset by peer")

    plan = make_plan(load_spec("nodes: 2"), tmp_path, 7)
    monkeypatch.setattr(type(plan.spec.network), "release_node", fail)
    warning = await membership.release_node(plan, plan.nodes[1])
    assert "cannot release the pod subnet of node-1 in etcd (reset by peer)" in warning
