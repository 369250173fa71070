"""A container's termination message: its message file, or the tail of its log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.core.messages import termination_message
from tests.support.cluster.kubelet_world import KubeletHarness, node

if TYPE_CHECKING:
    from pathlib import Path


async def message_of(world: KubeletHarness, pod: str) -> str | None:
    await world.api.until(lambda: world.status(pod).get("phase") in ("Failed", "Succeeded"))
    message: str | None = world.status(pod)["containerStatuses"][0]["state"]["terminated"].get(
        "message"
    )
    return message


def test_messages_have_upstreams_limits() -> None:
    assert termination_message(b"a" + b"b" * 4096, b"log", 1) == "b" * 4096
    assert termination_message(b"b" * 4096, b"", 6) == "b" * 2048
    assert termination_message(b"", b"x\n" * 79 + b"y\n" * 80, 1) == "y\n" * 80
    assert termination_message(b"", b"first\n" + b"z" * 2048, 1) == "z" * 2048
    assert termination_message(b"\xff", b"", 0) == "\ufffd"


async def test_the_termination_message_comes_from_the_file_or_falls_back_to_the_log(
    tmp_path: Path,
) -> None:
    def container(script: str, path: str, **more: Any) -> dict[str, Any]:
        return {
            "name": "c",
            "image": "busybox",
            "command": ["sh", "-c", script],
            "terminationMessagePath": path,
            **more,
        }

    usual, own = "/dev/termination-log", "/tmp/why"
    protected = {"securityContext": {"readOnlyRootFilesystem": True}}
    logged = {"terminationMessagePolicy": "FallbackToLogsOnError"}
    once = {"restartPolicy": "Never"}
    async with node(tmp_path) as world:
        world.create("said", container(f"echo Sleep expired > {usual}", usual), **once)
        world.create("own", container(f"echo gone > {own}; exit 3", own, **protected), **once)
        world.create("loud", container("echo one; echo two >&2; exit 1", usual, **logged), **once)
        world.create("short", container("printf DONE; exit 1", usual, **logged), **once)
        world.create("fine", container("echo one", usual, **logged), **once)
        world.create("silent", container("echo one; exit 1", usual), **once)
        world.create(
            "both", container(f"echo log; echo file > {usual}; exit 1", usual, **logged), **once
        )
        assert await message_of(world, "said") == "Sleep expired\n"
        assert await message_of(world, "own") == "gone\n"
        assert await message_of(world, "loud") == "one\ntwo\n"
        assert await message_of(world, "short") == "DONE"
        assert await message_of(world, "fine") is None
        assert await message_of(world, "silent") is None
        assert await message_of(world, "both") == "file\n"
