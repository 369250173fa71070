"""podwire calicoctl: node selection, access to etcd, and unusable files."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.calico.ctl import bird_socket
from podwire.agents.calico.tools import calicoctl
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path

NODES = [{"name": "kube-0", "bird_ctl": "/a"}, {"name": "kube-1", "bird_ctl": "/b"}]


def chosen(status: dict[str, Any], node: str = "") -> Any:
    return calicoctl._node(status, "podwire", node)


def test_it_runs_on_the_first_node_or_the_one_that_is_named() -> None:
    assert chosen({"nodes": NODES})["name"] == "kube-0"
    assert chosen({"nodes": NODES}, "kube-1")["name"] == "kube-1"
    with pytest.raises(UsageError, match=r"unknown node 'x' \(available: kube-0, kube-1\)"):
        chosen({"nodes": NODES}, "x")


def test_a_cluster_without_calico_is_reported() -> None:
    status = {"network": "flannel", "nodes": [{"name": "node-0"}]}
    with pytest.raises(UsageError, match=r"'podwire' does not use Calico \(its network is flannel"):
        chosen(status)


def test_an_etcd_with_users_wants_a_password() -> None:
    with pytest.raises(
        UsageError, match="--password is required: the cluster's etcd uses the user 'root'"
    ):
        calicoctl._access({"user": "root"}, "")
    assert calicoctl._access({"user": "root"}, "secret").password == "secret"
    assert calicoctl._access({}, "") == calicoctl._access({"user": ""}, "")


def test_a_file_that_cannot_be_written_is_one_line(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="No such file"):
        calicoctl._write(str(tmp_path / "no" / "file"), "")


async def test_an_unresponsive_bird_is_a_system_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bird_socket, "BIRD_TIMEOUT_S", 0.05)
    path = str(tmp_path / "bird.ctl")
    with pytest.raises(OSError, match="No such file"):
        await bird_socket.query_bird(path, "show protocols")
    done = asyncio.Event()

    async def silent(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await done.wait()
        writer.close()

    server = await asyncio.start_unix_server(silent, path)
    with pytest.raises(TimeoutError):
        await bird_socket.query_bird(path, "show protocols")
    done.set()
    server.close()
