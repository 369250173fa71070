"""A suite whose tests run in a pod as the reference shows, beside a plugin that resets sockets."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support import guide_sections

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

RESETTING_PLUGIN = """
import socket

CONNECT = socket.socket.connect

def pytest_runtest_teardown():
    socket.socket.connect = CONNECT
"""
SUITE = """
import _socket, asyncio, contextlib, socket
import podwire, pytest

async def greet(reader, writer):
    writer.write(b"hi")
    writer.close()

def read(timeout=60):
    with socket.create_connection(("web", 80), timeout) as connection:
        return connection.recv(2)

@pytest.fixture(scope="module", autouse=True)
def web(cluster):
    with cluster.serve(greet, name="web", port=80):
        yield
        assert cluster.call(asyncio.to_thread, read) == b"hi"

def test_first():
    assert (socket.gethostname(), read()) == ("client", b"hi")

def test_after_a_reset(cluster):
    assert read() == b"hi"
    with cluster.cut("client", "web"), pytest.raises(TimeoutError):
        read(0.2)

def test_substitute(monkeypatch):
    monkeypatch.setattr(socket.socket, "connect", lambda *args: _socket.socket.connect(*args))
    with contextlib.suppress(podwire.UsageError):
        read()
"""


def test_the_bodies_of_tests_use_the_network_of_a_pod(tmp_path: Path) -> None:
    recipe = guide_sections.listing("python", "served-code", "Existing tests in a pod")
    (tmp_path / "conftest.py").write_text(recipe)
    (tmp_path / "resetting.py").write_text(RESETTING_PLUGIN)
    (tmp_path / "test_suite.py").write_text(SUITE)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "resetting", "-p", "no:asyncio"]
    result = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False
    )
    assert "1 failed, 2 passed" in result.stdout, result.stdout + result.stderr
    assert "FAILED test_suite.py::test_substitute" in result.stdout
    assert "socket.socket.connect, because other code" in result.stdout
