"""Neither native libraries nor exit handlers continue the work of a crashed pod."""

from __future__ import annotations

import asyncio
import ctypes
import fcntl
import os
import shutil
import struct
import subprocess
import sys
import threading
import time
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import web

from podwire import UsageError
from tests.e2e.testing.test_served_network import in_virtual_time, run, running
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from podwire import Cluster
    from tests.e2e.testing.test_served_network import Check

__all__ = ["run", "running"]
pytestmark = pytest.mark.e2e

LIBC = ctypes.CDLL(None)
FOREVER_S = 9999


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("native") / "libstore.so"
    source = ROOT / "tests/support/native_store.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-pthread", "-o", path, source], check=True)
    return path


def run_python(code: str, *arguments: object) -> tuple[str, str]:
    command = [sys.executable, "-c", code, *map(str, arguments)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout, ended.stderr


def contents(directory: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in directory.iterdir()}


def is_locked(path: Path) -> bool:
    """A lock of an open file description conflicts with the record locks of this process."""
    with path.open("r+") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fcntl.fcntl(file, fcntl.F_OFD_SETLK, struct.pack("hhqqq", fcntl.F_WRLCK, 0, 0, 0, 0))
        except BlockingIOError:
            return True
    return False


@pytest.mark.parametrize("kind", ["task", "thread"])
def test_a_crash_releases_only_the_native_locks_of_its_pod(tmp_path: Path, kind: str) -> None:
    opened: dict[str, int] = {}

    def lock(name: str) -> None:
        if name not in opened:
            opened[name] = LIBC.open(bytes(tmp_path / name), os.O_RDWR | os.O_CREAT, 0o600)
            assert LIBC.flock(opened[name], fcntl.LOCK_EX) == 0
            assert LIBC.lockf(opened[name], os.F_LOCK, ctypes.c_long(0)) == 0

    async def task() -> None:
        await asyncio.sleep(1 - time.monotonic() % 1)  # both replicas continue at the same instant
        lock(os.environ["HOSTNAME"])
        await asyncio.sleep(FOREVER_S)

    def thread() -> None:
        time.sleep(1 - time.monotonic() % 1)
        lock(os.environ["HOSTNAME"])
        time.sleep(FOREVER_S)

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(task if kind == "task" else thread, name="app", replicas=2):
            await asyncio.sleep(2)
            lock("test")
            async with cluster.crash("app-0"):
                locked = {name for name in opened if is_locked(tmp_path / name)}
                assert locked == {"app-1", "test"}

    with pytest.raises(UsageError, match=r"run\(\)") as raised:
        in_virtual_time(check)
    for number in opened.values():
        os.close(number)
    assert f"native code keeps {tmp_path / 'app-0'} open" in str(raised.value)


@pytest.mark.thorough("real-task", "real-application")
@pytest.mark.parametrize("kind", ["task", "thread", "application"])
def test_a_crash_runs_no_native_destructor_and_fails_for_the_open_files(
    run: Callable[[Check], None],
    library: Path,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    kind: str,
) -> None:
    # A copy has its own table.  The calls of a PyDLL keep the interpreter's lock.
    store = ctypes.PyDLL(str(shutil.copy(library, library.with_name(f"{tmp_path.name}.so"))))
    signature = ctypes.PYFUNCTYPE(ctypes.py_object, *[ctypes.c_void_p] * 3)
    new_capsule = signature(("PyCapsule_New", ctypes.pythonapi))
    results: list[int] = []

    def open_store() -> object:
        paths = (bytes(tmp_path / name) for name in ("data", "journal", "marker"))
        results.append(store.store_open(*paths))
        return new_capsule(1, None, store.store_close) if results[-1] == 0 else None

    async def task() -> None:
        await asyncio.sleep(FOREVER_S, open_store())

    def thread() -> None:
        asyncio.run(task())

    def application() -> web.Application:
        app = web.Application()
        app[web.AppKey("store", object)] = open_store()
        return app

    async def check(cluster: Cluster) -> None:
        programs: dict[str, Any] = {"task": task, "thread": thread, "application": application}
        port = 80 if kind == "application" else None
        async with cluster.serve(programs[kind], name="store", port=port):
            await cluster.until(lambda: len(results) >= 1, timeout=30)
            async with cluster.crash("pod/store"):
                assert not is_locked(tmp_path / "data")
            await cluster.until(lambda: len(results) >= 2, timeout=30)
            assert results == [0, -1]
            assert contents(tmp_path) == {"data": "o", "journal": "", "marker": ""}

    def is_named(path: Path) -> bool:
        return f"keeps {path} open" in caplog.text

    threads = set(threading.enumerate())
    with pytest.raises(UsageError, match="has crashed, but native code keeps"):
        run(check)
    for each in set(threading.enumerate()) - threads:
        each.join(10)
        assert not each.is_alive()  # Python would wait for it when it exits
    named = [name for name in ("data", "journal", "marker") if is_named(tmp_path / name)]
    assert named == ["data", "journal"]


DIALING = """
import asyncio, ctypes, select, socket, sys, podwire

library = ctypes.CDLL(sys.argv[1])
listener = socket.create_server(("127.0.0.1", 0))
port = ctypes.c_long(listener.getsockname()[1])

async def main():
    library.dial(port)
    library.wait_for_attempts(2)
    await asyncio.sleep(9999)

async def check():
    async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
        async with cluster.serve(main, name="app"):
            pass

try:
    podwire.run(check, time="virtual")
except podwire.UsageError as error:
    print(error)
library.wait_for_attempts(0 if select.select([listener], [], [], 0)[0] else 5)
print(len(select.select([listener], [], [], 0)[0]))
library.dial(port)
listener.accept()[0].close()
library.wait_for_attempts(5)
print(len(select.select([listener], [], [], 0)[0]))
"""


def test_the_retries_of_a_background_thread_never_reach_the_host(library: Path) -> None:
    error, *connections = run_python(DIALING, library)[0].splitlines()
    assert connections == ["0", "0"]
    assert "default/app cannot use native code (libstore.so) to connect to 127.0.0.1" in error


PACKAGES = {
    "sinks": """
import atexit, gzip, os
ALL = []
class Sink:
    def __init__(self, path, opener=open):
        self.path, self.opener, self.file = path, opener, None
        ALL.append(self)
    def write(self, text):
        self.file = self.file or self.opener(self.path, "wt")
        self.file.write(text)
    def stop(self):
        self.file.close()
        os.rename(self.path, self.path + ".done")
@atexit.register
def stop():
    for sink in ALL:
        sink.write(" end")
        sink.stop()
""",
    "scratch": """
import atexit, os
PATHS = []
atexit.register(lambda: [os.remove(path) for path in PATHS])
""",
}
EXITING = """
import asyncio, atexit, gzip, os, pathlib, sys, podwire
import scratch, sinks

os.chdir(sys.argv[1])
opened_by_pod = sinks.Sink("lazy")

async def main():
    if not scratch.PATHS:
        sinks.Sink("pod").write("lost")
        sinks.Sink("compressed", gzip.open).write("lost")
        opened_by_pod.write("lost")
        pathlib.Path("scratch").touch()
        scratch.PATHS.append("scratch")
    await asyncio.sleep(9999)

async def check():
    async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
        async with cluster.serve(main, name="app"), cluster.crash("app"):
            sinks.Sink("test").write("kept")

atexit.register(pathlib.Path("handler").write_text, "ran")
podwire.run(check, time="virtual")
"""


def test_the_exit_handler_of_a_package_serves_only_the_living(tmp_path: Path) -> None:
    (installed := tmp_path / "site-packages").mkdir()
    (results := tmp_path / "results").mkdir()
    for name, source in PACKAGES.items():
        (installed / f"{name}.py").write_text(source)
    (script := tmp_path / "script.py").write_text(EXITING)
    code = f"import sys; sys.path += [{str(installed)!r}, {str(script.parent)!r}]; import script"
    _, errors = run_python(code, results)
    assert contents(results) == {
        "pod": "",
        "compressed": "",
        "lazy.done": " end",
        "test.done": "kept end",
        "handler": "ran",
    }
    (warning,) = [line for line in errors.splitlines() if "An exit handler" in line]
    assert f"handler of scratch changes {results / 'scratch'}, possibly on behalf of pod" in warning
    assert "run()" in warning
