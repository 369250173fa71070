"""A client whose server comes back with the same history, or with another."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import shutil
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.notices import ETCD, Notices
from podwire.etcd.client import EtcdClient, HistoryReplacedError
from tests.support.etcd.etcd_servers import disk_etcd, free_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path


class Server:
    """One address, at which etcd runs on different directories."""

    def __init__(self, files: Path) -> None:
        self._files, self._port = files, free_port()
        self.endpoints = [f"127.0.0.1:{self._port}"]

    @contextlib.asynccontextmanager
    async def serving(self, name: str) -> AsyncIterator[None]:
        async with disk_etcd(self._files / name, self._port, durability="none"):
            yield

    @contextlib.asynccontextmanager
    async def elsewhere(self, name: str) -> AsyncIterator[EtcdClient]:
        """Change a directory at another address."""
        async with (
            disk_etcd(self._files / name, durability="none") as server,
            EtcdClient([server.endpoint]) as client,
        ):
            yield client

    async def write(self, name: str, key: bytes, times: int, *, compacts: bool = False) -> None:
        async with self.elsewhere(name) as client:
            for _ in range(times):
                revision = (await client.put(key, name.encode())).revision
            if compacts:
                await client.compact(revision)


@pytest.fixture
async def server(tmp_path: Path) -> Server:
    """``data`` and ``backup`` have the key ``k``."""
    made = Server(tmp_path)
    await made.write("data", b"k", 1)
    shutil.copytree(tmp_path / "data", tmp_path / "backup")
    return made


@pytest.mark.parametrize(
    ("name", "key", "writes", "compacts", "reason"),
    [
        ("empty", b"other", 0, False, "went back from 3 to 1"),
        ("backup", b"other", 0, False, "went back from 3 to 2"),
        ("backup", b"other", 1, False, "lacks the change"),
        ("backup", b"other", 9, True, "lacks the change"),
        ("backup", b"k", 9, False, "lacks the change"),
        ("empty", b"other", 9, False, "lacks the change"),
    ],
)
@pytest.mark.parametrize("change", ["put", "delete"])
async def test_a_watch_does_not_resume_in_another_history(
    server: Server, change: str, name: str, key: bytes, writes: int, compacts: bool, reason: str
) -> None:
    await server.write(name, key, writes, compacts=compacts)
    async with EtcdClient(server.endpoints) as client, contextlib.AsyncExitStack() as stack:
        async with server.serving("data"):
            await client.get(b"k")
            watch = await stack.enter_async_context(client.watch(b"k"))
            await (client.put(b"k", b"lost") if change == "put" else client.delete(b"k"))
            await anext(watch)
        async with server.serving(name), asyncio.timeout(60):
            with pytest.raises(HistoryReplacedError, match=reason):
                await anext(watch)
            async with client.watch(b"k") as watch:
                await client.put(b"k", b"new")
                assert (await anext(watch)).events[0].kv.value == b"new"


@pytest.mark.parametrize("compacts", [False, True])
@pytest.mark.parametrize("later", ["nothing", "put", "delete", "recreate"])
async def test_later_changes_of_the_same_history_are_no_replacement(
    server: Server, later: str, compacts: bool
) -> None:
    async with EtcdClient(server.endpoints) as client:
        async with server.serving("data"):
            await client.get(b"k")
        async with server.elsewhere("data") as other:
            if later in ("delete", "recreate"):
                await other.delete(b"k")
            if later in ("put", "recreate"):
                await other.put(b"k", b"later")
        await server.write("data", b"other", 2, compacts=compacts)
        async with server.serving("data"):
            await client.put(b"k", b"v")
        assert client.history.generation == 0


async def test_a_waiting_write_is_not_sent_to_another_history(server: Server) -> None:
    async with EtcdClient(server.endpoints) as client:
        async with server.serving("data"):
            await client.put(b"k", b"lost")
        async with server.serving("backup"):
            await client.get(b"k")
            assert client.history.generation == 1
            await client.put(b"k", b"seen")
        async with server.serving("empty"):
            with pytest.raises(HistoryReplacedError):
                await client.put(b"k", b"outdated")
            assert not (await client.get(b"k")).kvs


async def test_a_replacement_interrupts_daemons_and_is_logged_once(
    server: Server, caplog: pytest.LogCaptureFixture
) -> None:
    notices = Notices().server(logging.getLogger("node"), ETCD)

    async def daemon(client: EtcdClient) -> None:
        with pytest.raises(HistoryReplacedError):
            async with client.history.unbroken():
                await asyncio.Event().wait()

    async with (
        EtcdClient(server.endpoints, notices=notices) as first,
        EtcdClient(server.endpoints, notices=notices) as second,
        asyncio.timeout(60),
        asyncio.TaskGroup() as group,
    ):
        async with server.serving("data"):
            for client in (first, second):
                group.create_task(daemon(client))
                await client.get(b"k")
        async with server.serving("empty"):
            for client in (first, second):
                await client.get(b"k")
    assert caplog.text.count("etcd's data was replaced") == 1
