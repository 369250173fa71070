"""hostPort: pods respond at their node's address, and no two pods have the same port."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.core.actions import compute_actions
from podwire.agents.kubelet.core.recover import recover_record
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.emulator.userland.shell.http import Exchange
from tests.support.cluster.kubelet_world import NGINX, KubeletHarness, node

if TYPE_CHECKING:
    from pathlib import Path


def with_port(**port: Any) -> dict[str, Any]:
    return {**NGINX, "ports": [{"containerPort": 80, **port}]}


async def status_of(world: KubeletHarness, ip: str, port: int) -> int:
    async with Exchange(world.network, ip, port) as exchange:
        await exchange.connect()
        await exchange.send("GET", "/", [("Host", ip), ("Connection", "close")])
        return (await exchange.head()).status


async def test_a_host_port_answers_on_the_node_until_the_pod_is_gone(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        world.create("a", with_port(hostPort=8088))
        await world.running("a")
        assert await status_of(world, "127.0.0.1", 8088) == 200
        world.create("b", with_port(hostPort=8088))
        await world.api.until(lambda: world.status("b").get("phase") == "Failed")
        status = world.status("b")
        text = (
            "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"
        )
        assert (status["reason"], status["message"]) == ("NodePorts", f"Pod was rejected: {text}")
        assert "podIP" not in status
        await world.api.until(lambda: world.reasons("b") == ["NodePorts"])
        # A restarted kubelet does not run it either.
        again = PodSpec.parse(world.pod("b"))
        assert compute_actions(again, recover_record(again, 0.0), 0.0).finished
        # Another protocol and another address are other ports.
        world.create("c", with_port(hostPort=8088, protocol="UDP"))
        await world.running("c")
        world.delete("a", 0)
        await world.api.until(lambda: not world.pod("a"))
        world.create("d", with_port(hostPort=8088))
        await world.running("d")
        assert await status_of(world, "127.0.0.1", 8088) == 200
