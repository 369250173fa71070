"""Served code starts no process that the test has not allowed, and none gets a kubeconfig."""

from __future__ import annotations

import asyncio
import concurrent.futures
import ctypes.util
import functools
import http.server
import json
import multiprocessing
import os
import shutil
import signal
import subprocess
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire import UsageError
from podwire.testing.serving import child_environment
from tests.e2e.testing.test_served_network import in_virtual_time, run, running

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from podwire import Cluster
    from tests.e2e.testing.test_served_network import Check

__all__ = ["run", "running"]
pytestmark = pytest.mark.e2e

NAMES_RUN = r"served code in pod default/.* start the program with run\(\)"


def submit_to_process(marker: Path) -> None:
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        pool.submit(marker.touch).result()


def start_process(method: str, marker: Path) -> None:
    context: Any = multiprocessing.get_context(method)
    context.Process(target=marker.touch).start()


def ways_to_create(marker: Path) -> dict[str, Callable[[], Awaitable[object]]]:
    """Return each way to start a process, which then creates a file."""
    touch, line = ["touch", str(marker)], f"touch {marker}"
    blocking: dict[str, Callable[[], object]] = {
        "run": lambda: subprocess.run(touch, check=False),
        "shell": lambda: subprocess.run(line, shell=True, check=False),
        "executable": lambda: subprocess.run(["true", marker], executable="touch", check=False),
        "system": lambda: os.system(line),
        "popen": lambda: os.popen(line).close(),
        "posix_spawn": lambda: os.posix_spawnp("touch", touch, os.environ),
        "spawn": lambda: os.spawnvp(os.P_WAIT, "touch", touch),
        # If it were not rejected, an existing program would replace the test's process.
        "exec": lambda: os.execv(marker, touch),
        "fork": lambda: os.fork() or os._exit(0),
        "forkpty": lambda: os.forkpty()[0] or os._exit(0),
        "executor": lambda: submit_to_process(marker),
        "pool": lambda: multiprocessing.get_context("fork").Pool(1, marker.touch),
    }
    for method in multiprocessing.get_all_start_methods():
        blocking[f"process by {method}"] = functools.partial(start_process, method, marker)
    return {
        **{name: functools.partial(asyncio.to_thread, call) for name, call in blocking.items()},
        "asyncio": lambda: asyncio.create_subprocess_exec(*touch),
        "asyncio's shell": lambda: asyncio.create_subprocess_shell(line),
    }


def test_each_way_to_start_a_process_is_rejected(
    run: Callable[[Check], None], tmp_path: Path
) -> None:
    ways = ways_to_create(tmp_path / "marker")
    rejected: list[str] = []

    async def try_all() -> None:
        for name, start in ways.items():
            with pytest.raises(UsageError, match=NAMES_RUN):
                await start()
            rejected.append(name)

    async def check(cluster: Cluster) -> None:
        # The test fails although the code has caught each error.
        with pytest.raises(UsageError, match=r"subprocess 'touch .*allow_programs=\['touch'\]"):
            await cluster.call(try_all, allow_programs=["true"])

    run(check)
    assert rejected == list(ways)
    assert not (tmp_path / "marker").exists()


async def test_a_process_pool_of_the_test_is_rejected(running: Cluster) -> None:
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        assert pool.submit(pow, 2, 3).result() == 8
        with pytest.raises(UsageError, match=r"process pool.*run\(\)"):
            await running.call(asyncio.to_thread, lambda: pool.submit(pow, 2, 10))


def test_local_tools_and_allowed_programs_run(run: Callable[[Check], None]) -> None:
    def use_programs() -> object:
        os.environ["SHOP_MODE"] = "test"
        mode = subprocess.check_output("echo $SHOP_MODE", shell=True)
        return mode, ctypes.util.find_library("c")

    async def check(cluster: Cluster) -> None:
        seen = await cluster.call(asyncio.to_thread, use_programs, allow_programs=["sh"])
        assert seen == (b"test\n", ctypes.util.find_library("c"))
        with pytest.raises(UsageError, match=NAMES_RUN):
            await cluster.call(asyncio.to_thread, use_programs)

    run(check)


def test_an_allowed_program_lacks_the_variables_of_other_pods() -> None:
    async def echo(variables: dict[str, str]) -> bytes:
        os.environ.update(variables)
        return await asyncio.to_thread(subprocess.check_output, "echo $SHOP_MODE", shell=True)

    async def check(cluster: Cluster) -> None:
        assert await cluster.call(echo, {"SHOP_MODE": "set"}, allow_programs=["sh"]) == b"set\n"
        assert await cluster.call(echo, {}, allow_programs=["sh"]) == b"\n"

    in_virtual_time(check, dns=False)


async def test_asyncio_starts_an_allowed_program_in_real_time(running: Cluster) -> None:
    async def start() -> int:
        return await (await asyncio.create_subprocess_exec("sh", "-c", "exit 3")).wait()

    assert await running.call(start, allow_programs=["sh"]) == 3


def test_a_crash_kills_an_allowed_program_and_removes_its_home() -> None:
    children: list[subprocess.Popen[str]] = []

    async def main() -> None:
        command = ["sh", "-c", "echo $HOME; exec sleep 600"]
        children.append(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))  # noqa: ASYNC220
        await asyncio.Event().wait()

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(main, name="app", allow_programs=["sh"]):
            assert children[0].stdout is not None
            home = Path(children[0].stdout.readline().strip())
            assert os.listdir(home) == [".kube"]
            async with cluster.crash("app"):
                assert not await asyncio.to_thread(home.exists)

    in_virtual_time(check, dns=False)
    for child in children:
        with child:
            assert child.wait(60) == -signal.SIGKILL


class Production(http.server.HTTPServer):
    """Stands for the user's cluster, for kubectl's default address and for a proxy."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.connections = 0

    def verify_request(self, request: Any, client_address: Any) -> bool:
        self.connections += 1
        return super().verify_request(request, client_address)


@pytest.fixture
def production(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Production]:
    """Make the user's kubeconfig, in a made-up home, lead to a mock."""
    with Production() as server:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "production",
            "contexts": [{"name": "production", "context": {"cluster": "x"}}],
            "clusters": [{"name": "x", "cluster": {"server": server.url}}],
        }
        (tmp_path / ".kube").mkdir()
        for name in (".kube/config", "other"):
            (tmp_path / name).write_text(json.dumps(config))
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / "other"))
        monkeypatch.setenv("HTTPS_PROXY", server.url)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.skipif(shutil.which("kubectl") is None, reason="needs kubectl")
def test_an_allowed_kubectl_reaches_no_cluster(production: Production, tmp_path: Path) -> None:
    # This variable moves kubectl's default address to the mock, in case it has no kubeconfig.
    kubectl = f"KUBERNETES_MASTER={production.url} kubectl get --raw /version"
    of_test = dict(os.environ)

    def attempt(script: str, env: dict[str, str] | None = None) -> str:
        done = subprocess.run(script, shell=True, env=env, capture_output=True, check=False)
        return done.stderr.decode()

    def in_pod() -> list[str]:
        errors = [attempt(kubectl), attempt(kubectl, of_test)]
        errors.append(attempt(f"unset KUBECONFIG; {kubectl}"))
        os.environ["KUBECONFIG"] = f"{tmp_path}/.kube/config"
        return [*errors, attempt(kubectl)]

    async def check(cluster: Cluster) -> None:
        errors = await cluster.call(asyncio.to_thread, in_pod, allow_programs=["sh"])
        assert [child_environment.MISSING_FILE in each for each in errors] == [True] * 4
        for name in (".kube/config", "other"):
            script = f"{kubectl} --kubeconfig={tmp_path / name}"
            with pytest.raises(UsageError, match=f"cannot use the kubeconfig {tmp_path / name}"):
                await cluster.call(asyncio.to_thread, attempt, script, allow_programs=["sh"])

    in_virtual_time(check, dns=False)
    assert production.connections == 0
    attempt(kubectl)
    assert production.connections > 0
