"""The stored journal while its file cannot be written or read."""

import errno
import os
from typing import TYPE_CHECKING

import pytest

from podwire.agents.apiserver.journal import stored
from podwire.agents.apiserver.journal.core.entries import entry_of
from podwire.agents.apiserver.journal.stored import StoredJournal
from podwire.diagnosis.core.journal.change_list import ChangeList

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


def fail(*_: object) -> None:
    raise OSError(errno.EIO, os.strerror(errno.EIO))


class Server:
    """A journal with one saved entry, its timers, and a disk that can fail."""

    def __init__(self, directory: Path, patches: pytest.MonkeyPatch) -> None:
        self.path, self._patches = directory / "journal", patches
        self.restart()
        self.create("a")

    def restart(self) -> None:
        self.timers: list[tuple[float, Callable[[], None]]] = []
        self.journal = StoredJournal(self.path, lambda *timer: self.timers.append(timer))

    def create(self, *names: str) -> None:
        for name in names:
            obj = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
            entry = entry_of(0, "admin", "configmaps", None, obj)
            assert entry is not None
            self.journal.add(entry)

    def fill_disk(self) -> None:
        write = os.write
        self._patches.setattr(os, "write", lambda descriptor, data: write(descriptor, data[:20]))
        self._patches.setattr(stored, "replace_file", fail)

    def fail_reads(self) -> None:
        self._patches.setattr(stored, "_open_without_blocking", fail)

    def repair_disk(self) -> None:
        self._patches.undo()

    def fire_timer(self) -> float:
        [(delay_s, callback)] = self.timers
        self.timers.clear()
        callback()
        return delay_s

    def saved(self) -> tuple[str, int, int]:
        """Return the names that a new process finds, and the dropped and unsaved counts."""
        journal = StoredJournal(self.path)
        names = "".join(entry.address.name for entry in journal.entries())
        return names, journal.dropped(), journal.unsaved()


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Server:
    return Server(tmp_path, monkeypatch)


def test_a_failed_write_is_retried_with_back_off(server: Server) -> None:
    server.fill_disk()
    server.create("b", "c")
    assert [server.fire_timer() for _ in range(7)] == [0.25, 0.5, 1, 2, 4, 5, 5]
    server.repair_disk()
    server.fire_timer()
    server.create("d")
    assert server.saved() == ("abcd", 0, 0)
    assert not server.timers


def test_a_failed_write_is_retried_at_shutdown(server: Server) -> None:
    server.fill_disk()
    server.create("b")
    server.repair_disk()
    server.journal.flush()
    assert server.saved() == ("ab", 0, 0)


def test_each_lost_entry_counts_once_across_restarts(server: Server) -> None:
    server.fill_disk()
    server.create("b", "c")
    assert server.saved() == ("a", 2, 2)
    server.restart()
    server.create("d")
    assert server.saved() == ("a", 3, 3)
    server.repair_disk()
    server.restart()
    server.create("e")
    assert server.saved() == ("ae", 3, 3)
    assert os.listdir(server.path.parent) == ["journal"]


def test_a_failed_read_does_not_discard_the_file(server: Server) -> None:
    server.restart()
    server.fail_reads()
    server.create("b")
    server.repair_disk()
    server.fire_timer()
    assert server.saved() == ("ab", 0, 0)


def test_unsaved_changes_are_not_reported_as_evicted() -> None:
    (lost,) = ChangeList([], 0, dropped=3, unsaved=3).notes()
    assert "lost 3 changes of objects: the control plane could not write" in lost
    evicted, _ = ChangeList([], 0, dropped=5, unsaved=3).notes()
    assert "dropped 2 changes" in evicted
