"""What real containers leave on the disk."""

from __future__ import annotations

import asyncio
import logging
import threading
from typing import TYPE_CHECKING

from podwire.agents.kubelet import real_containers
from podwire.agents.kubelet.real_containers import RealContainers
from podwire.agents.kubelet.volume_directories import directory_of
from podwire.emulator.host.oci.store import ImageStore
from podwire.emulator.userland.shell.files import MemoryFiles

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

    from podwire.emulator.host.linux.host_namespaces import HostNamespaces


def containers(folder: Path) -> RealContainers:
    def host_namespaces() -> HostNamespaces:
        raise AssertionError("no program is started")

    log = logging.getLogger("kubelet")
    return RealContainers(ImageStore(folder / "images"), host_namespaces, folder / "own", (), log)


async def test_deleting_many_files_does_not_block_the_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = containers(tmp_path)
    remove_all, went_on = real_containers.remove_all, threading.Event()

    def remove_slowly(path: str) -> None:
        assert went_on.wait(10), "the node waits for the files to be deleted"
        remove_all(path)

    monkeypatch.setattr(real_containers, "remove_all", remove_slowly)
    volume = MemoryFiles(lambda: 0.0)
    folder = directory_of(volume, made.folder / "volume", made.remove)
    (folder / "file").write_text("text")
    volume.clear()
    went_on.set()
    async with asyncio.timeout(60):
        while folder.exists():
            await asyncio.sleep(0.01)


async def test_files_that_cannot_be_deleted_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    made = containers(tmp_path)

    def refuse(path: str) -> None:
        raise PermissionError(13, "Permission denied", path)

    monkeypatch.setattr(real_containers, "remove_all", refuse)
    made.remove(tmp_path / "kept")
    async with asyncio.timeout(60):
        while not caplog.messages:
            await asyncio.sleep(0.01)
    assert "kept remains on disk until the node restarts" in caplog.text
