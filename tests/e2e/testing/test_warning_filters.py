"""A test's warning filters apply to the test and to served code, but not to the cluster."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

# Plants warnings in the API server, in a node and in a command, in every process that loads them.
PLANTED = """
import functools, os, warnings
from podwire.agents.apiserver.handlers.writes import Write
from podwire.agents.kubelet import container

def plant(owner, name):
    original = getattr(owner, name)

    @functools.wraps(original)
    async def warning(*arguments, **options):
        warnings.warn("planted", DeprecationWarning)
        warnings.warn("planted", UserWarning)
        with open(os.environ["PLANTED_CALLS"], "a") as file:
            print(name, file=file)
        return await original(*arguments, **options)

    setattr(owner, name, warning)

plant(Write, "create")
plant(container, "run_command")
"""
USER_TESTS = """
import asyncio, warnings, pytest

def pod(name, **spec):
    containers = [{"name": "main", "image": "busybox", "command": ["sleep", "1000"]}]
    metadata = {"name": name}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata,
            "spec": {"containers": containers, **spec}}

async def raises():
    try:
        warnings.warn("the user's", DeprecationWarning)
    except DeprecationWarning:
        return True
    return False

pytestmark = pytest.mark.podwire(nodes=1, dns=False, time=TIME)

@pytest.mark.parametrize("name", ["first", "second"])
async def test_each_test_has_new_filters(podwire_cluster, name):
    cluster = podwire_cluster
    await cluster.apply(pod(name))
    await cluster.wait("pod/" + name)
    assert (await cluster.exec(name, "true")).exit_code == 0
    assert await cluster.call(raises)
    assert await raises()

async def test_a_filter_and_a_node_that_are_added_later(podwire_cluster):
    cluster = podwire_cluster
    warnings.simplefilter("error")
    await cluster.add_node()
    await cluster.apply(pod("late", nodeName="node-1"))
    await cluster.wait("pod/late")
    assert await raises()

    handled = asyncio.Queue()

    class Server(asyncio.Protocol):
        def data_received(self, data):
            asyncio.ensure_future(raises()).add_done_callback(handled.put_nowait)

    server = await cluster.network("late").create_server(Server, "0.0.0.0", 80)
    await cluster.exec("late", "sh", "-c", "echo hi | nc -w 1 127.0.0.1 80")
    assert (await handled.get()).result()
    server.close()

    class Receiver(asyncio.DatagramProtocol):
        def datagram_received(self, data, address):
            asyncio.ensure_future(raises()).add_done_callback(handled.put_nowait)

    network = cluster.network("late")
    transport, _ = await network.create_datagram_endpoint(Receiver, local_addr=("0.0.0.0", 53))
    await cluster.exec("late", "sh", "-c", "echo hi | nc -u -w 1 127.0.0.1 53")
    assert (await handled.get()).result()
    transport.close()
"""


def run_user_tests(tmp_path: Path, time: str, *options: str) -> subprocess.CompletedProcess[str]:
    (tmp_path / "sitecustomize.py").write_text(PLANTED)
    (tmp_path / "test_user.py").write_text(f"TIME = {time!r}\n{USER_TESTS}")
    variables = {
        "PYTHONPATH": os.pathsep.join((str(tmp_path), str(ROOT))),
        "PYTHONWARNINGS": "error",
        "PLANTED_CALLS": str(tmp_path / "calls"),
        "PODWIRE_HOME": str(tmp_path / "home"),
    }
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-x", "-p", "no:asyncio", "-W", "error", *options],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
    )


@pytest.mark.thorough("real-*")
@pytest.mark.slow
@pytest.mark.parametrize(("time", "tests"), [("virtual", "test_"), ("real", "each_test")])
def test_a_warning_in_the_cluster_fails_no_test(time: str, tests: str, tmp_path: Path) -> None:
    done = run_user_tests(tmp_path, time, "-k", tests)
    assert done.returncode == 0, done.stdout + done.stderr
    assert {*(tmp_path / "calls").read_text().split()} == {"create", "run_command"}
    assert "DeprecationWarning: planted" not in done.stdout
    assert ("UserWarning: planted" in done.stdout) == (time == "virtual")


@pytest.mark.slow
def test_this_suite_notices_a_warning_in_the_cluster(tmp_path: Path) -> None:
    done = run_user_tests(tmp_path, "virtual", "-p", "tests.conftest")
    assert done.returncode == 1, done.stdout + done.stderr
    assert "DeprecationWarning: planted" in done.stdout


@pytest.mark.parametrize("variable", ["error", "ignore::ImportWarning, e::UserWarning"])
@pytest.mark.parametrize("subcommand", ["up", "node"])
def test_a_component_resets_inherited_filters(variable: str, subcommand: str) -> None:
    program = (
        "import warnings, podwire.command\n"
        "try: podwire.command.main()\n"
        "finally: warnings.warn('planted')"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, subcommand, "--help"],
        env=os.environ | {"PYTHONWARNINGS": variable},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    assert "UserWarning: planted" in done.stderr


CONTEXTS = """
import asyncio, warnings
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.base.warning_filters import cluster_filters
from podwire.emulator.net.sim.loop import SimLoop

async def component():
    await asyncio.sleep(0)
    warnings.warn("planted", DeprecationWarning)
    issue_warning("hidden by the user")

async def main():
    with warnings.catch_warnings(action="ignore"):
        with cluster_filters():
            task = asyncio.create_task(component())
        warnings.simplefilter("error", DeprecationWarning)
        await task
        try:
            warnings.warn("the user's", DeprecationWarning)
        except DeprecationWarning:
            print("raised")

loop = SimLoop()
loop.run_until_complete(main())
loop.close()
"""


@pytest.mark.parametrize("is_context_aware", [0, 1])
def test_both_kinds_of_filter_lists(is_context_aware: int) -> None:
    done = subprocess.run(
        [sys.executable, "-X", f"context_aware_warnings={is_context_aware}", "-c", CONTEXTS],
        capture_output=True,
        text=True,
    )
    assert (done.stdout, done.stderr) == ("raised\n", "")
