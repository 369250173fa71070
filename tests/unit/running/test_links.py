"""Nodes hear of links that are cut or healed."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.node.core.cuts import Cut
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.client.links import change_cuts, plan_cut, read_cuts
from podwire.emulator.host.sockets.control import ControlServer

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.sockets.control import Call


async def test_a_node_that_only_starts_is_told_that_its_link_is_healed(tmp_path: Path) -> None:
    seen = []

    async def read(_: Call) -> None:
        seen.append(read_cuts(str(tmp_path)))

    server = ControlServer({"read_cuts": read}, logging.getLogger("node-1"))
    await server.listen(str(tmp_path / "node-1.sock"))
    node = {"name": "node-1", "ready": False, "fault": "", "control": str(tmp_path / "node-1.sock")}
    status = {"directory": str(tmp_path), "nodes": [node]}
    cut = Cut(("node-1",), ())
    await change_cuts(status, lambda cuts: (*cuts, cut))
    await change_cuts(status, lambda cuts: ())
    await server.close()
    assert seen == [(cut,), ()]


def pod(name: str, ip: str = "10.2.0.1", **spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"namespace": "default", "name": name},
        "spec": {"nodeName": "node-0", **spec},
        "status": {"podIP": ip},
    }


@pytest.mark.parametrize(
    ("near", "far", "said"),
    [
        ("node-0", "nod-1", "unknown name 'nod-1' (available: node-0, controlplane, etcd)$"),
        ("web", "client", "; did you mean pod default/web-1, default/web-2[?]$"),
        (
            "client",
            "node-0",
            "'node-0' is a node or server, but the other names are pods; do not mix them$",
        ),
        (
            "client",
            "proxy",
            "pod 'proxy' uses its node's network (hostNetwork); name node-0 instead$",
        ),
        ("client", "new", "pod 'new' has no address yet$"),
    ],
)
async def test_a_link_that_cannot_be(near: str, far: str, said: str) -> None:
    async def pods() -> list[dict[str, Any]]:
        return [
            pod("web-1"),
            pod("web-2"),
            pod("client"),
            pod("proxy", hostNetwork=True),
            pod("new", ip=""),
        ]

    server = {"name": "controlplane"}, {"name": "etcd"}
    nodes = [{"name": "node-0", "ip": "172.17.4.201"}]
    status = {"nodes": nodes, "controlplane": server[0], "etcd": server[1]}
    with pytest.raises(UsageError, match=said.replace("(", "[(]").replace(")", "[)]")):
        await plan_cut(status, pods, near, far, loss=100)
