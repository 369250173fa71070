"""Separately started nodes register in the cluster's directory."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.components.node_objects import NodeObjects, addresses_of
from podwire.cluster.components.separate_node import SeparateNode
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.node_addresses import NodeRequest, allocate
from podwire.cluster.spec.plan import ClusterPlan, make_plan
from podwire.cluster.state.issuance import write_credentials
from podwire.cluster.state.node_registry import NodeRegistry
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def plan(tmp_path: Path) -> ClusterPlan:
    return make_plan(load_spec("ipFamily: dual"), tmp_path, 77)


async def register(plan: ClusterPlan, name: str) -> None:
    with contextlib.closing(NodeRegistry(plan.directory)) as registry:
        async with registry.registering(name) as known:
            await asyncio.sleep(0)  # lets the others run between the read and the write
            registry.write(known.with_node(allocate(plan, NodeRequest(name), known)))


async def test_the_wait_for_a_suspended_node_is_limited(plan: ClusterPlan, monkeypatch) -> None:
    monkeypatch.setattr("podwire.cluster.state.node_registry.LOCK_TIMEOUT_S", 0)
    with contextlib.closing(NodeRegistry(plan.directory)) as registry:
        async with registry.registering("a"):
            with pytest.raises(UsageError, match="by another starting node"):
                await register(plan, "b")


async def test_ten_concurrent_nodes_get_different_addresses(plan: ClusterPlan) -> None:
    await asyncio.gather(*(register(plan, name) for name in "abcdefghij"))
    stored = NodeRegistry(plan.directory).read().values()
    assert len({value for each in stored for value in (each.ip, each.ip6, each.host)}) == 30


@pytest.mark.parametrize("text", ["", "[]", '{"a": {}}', '{"a": {"ip": 5}}', '{"../a": {}}'])
async def test_a_damaged_file_stops_only_starting_nodes(plan: ClusterPlan, text: str) -> None:
    await register(plan, "a")
    running = NodeRegistry(plan.directory)
    before = running.latest()
    (plan.directory / "addresses/nodes.json").write_text(text)
    with pytest.raises(UsageError, match=r"nodes\.json: cannot be read .* remove it"):
        await register(plan, "b")
    assert running.latest() == before


@pytest.mark.parametrize(
    ("name", "responds", "expected"),
    [("old", True, "172.17.4.12"), ("old", False, "172.17.4.11"), ("new", True, "172.17.4.204")],
)
async def test_the_address_of_a_node_of_an_earlier_release_is_recovered(
    plan: ClusterPlan, monkeypatch: pytest.MonkeyPatch, name: str, responds: bool, expected: str
) -> None:
    node_object = {
        "metadata": {"annotations": {"podwire.dev/underlay": "127.9.0.12"}},
        "status": {"addresses": [{"type": "InternalIP", "address": "172.17.4.12"}]},
    }

    async def read(objects: NodeObjects) -> None:
        objects.nodes = {"old": addresses_of(node_object, plan)} if responds else None

    monkeypatch.setattr(NodeObjects, "read", read)
    write_credentials(plan)
    hosts = plan.node_root("old") / "etc/hosts"
    hosts.parent.mkdir(parents=True)
    hosts.write_text("127.0.0.1\tlocalhost\n172.17.4.11\told\n")
    with contextlib.closing(NodeRegistry(plan.directory)) as registry:
        node = SeparateNode(plan, NodeRequest(name, host=f"{OWN_PREFIX}.8.12"), registry)
        assert format_ip((await node.register(logging.getLogger(name))).spec.ip) == expected
        others = [each.underlay for each in node.find(kubelets=True)]
        assert others == (["127.9.0.12"] if name == "new" else [])
        assert node.find(kubelets=False) == ()


@pytest.mark.parametrize(
    ("ip6", "expected"),
    [
        ("fd00:172:17::4:202", "172.17.4.202"),
        ("fd00:172:17::4:12", "172.17.4.12"),
        ("fd00:172:17::4:13", "0.0.0.0"),
    ],
    ids=["planned", "derived", "unknown"],
)
def test_a_node_object_with_only_ipv6_gets_its_machines_ipv4_address(
    plan: ClusterPlan, ip6: str, expected: str
) -> None:
    node_object = {
        "metadata": {"annotations": {"podwire.dev/underlay": "127.9.0.12"}},
        "status": {"addresses": [{"type": "InternalIP", "address": ip6}]},
    }
    assert format_ip(addresses_of(node_object, plan).ip) == expected
