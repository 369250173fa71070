"""Unix sockets: who may replace whose file, and who removes it."""

from __future__ import annotations

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.control_frames import MAX_UNIX_PATH
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.listener import UnixListener

if TYPE_CHECKING:
    from pathlib import Path


def test_the_socket_of_a_running_process_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "role.sock"
    first = UnixListener(str(path), 0o600)
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(
        UsageError, match="another process is listening on this socket; is this component"
    ):
        UnixListener(str(path), 0o600)
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        first.socket.accept()[0].close()
    first.unlink()
    assert not path.exists()
    first.socket.close()


def test_a_file_that_is_no_socket_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "notes"
    path.write_text("mine")
    with pytest.raises(UsageError, match="exists and is not a socket"):
        UnixListener(str(path), 0o600)
    assert path.read_text() == "mine"


@pytest.mark.slow
def test_exactly_one_of_several_concurrent_listeners_gets_the_socket(tmp_path: Path) -> None:
    together = threading.Barrier(4)

    def start(number: int) -> UnixListener | None:
        together.wait()
        try:
            return UnixListener(f"{tmp_path}/{number // 4}.sock", 0o600)
        except UsageError:
            return None

    with ThreadPoolExecutor(4) as threads:
        started = list(filter(None, threads.map(start, range(1000))))
    for listener in started:
        listener.socket.close()
    assert len(started) == 250


def test_the_socket_of_a_dead_process_is_replaced(tmp_path: Path) -> None:
    path = tmp_path / "role.sock"
    UnixListener(str(path), 0o600).socket.close()
    assert path.exists()
    second = UnixListener(str(path), 0o600)
    second.unlink()
    assert not path.exists()
    second.socket.close()


def test_unlink_keeps_a_file_that_replaced_the_socket(tmp_path: Path) -> None:
    path = tmp_path / "role.sock"
    first = UnixListener(str(path), 0o600)
    path.unlink()
    second = UnixListener(str(path), 0o600)
    first.unlink()
    assert path.exists()
    for listener in (first, second):
        listener.socket.close()


def test_a_path_that_is_too_long_is_named(tmp_path: Path) -> None:
    path = f"{tmp_path}/{'é' * MAX_UNIX_PATH}"
    with pytest.raises(UsageError, match=r"too long .*at most 107 bytes"):
        UnixListener(path, 0o600)
