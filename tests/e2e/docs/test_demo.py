"""podwire demo, for a user without kubectl.

.ci/run runs it with the stock kubectl, and all steps of ``--overview`` as ``make demo``.
"""

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, processes_of, wait_for
from tests.support.protocol_view import DEMO_URL, follow
from tests.support.without_kubectl import assert_commands_can_be_pasted, hide_kubectl

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.fixture
def podwire(home: Path, tmp_path: Path) -> Podwire:
    podwire = Podwire(home, f"de{os.getpid()}")
    hide_kubectl(podwire, tmp_path)
    return podwire


def demo_command(podwire: Podwire, *options: str) -> list[str]:
    return ["podwire", "demo", "--name", podwire.name, *options]


async def test_the_gossip_scenario_prints_the_events_of_the_daemons(podwire: Podwire) -> None:
    """A viewer stays connected until the demo ends, as a browser does."""
    argv, out, lines = demo_command(podwire, "--network", "gossip"), "", []
    demo = await asyncio.create_subprocess_exec(
        *argv, env=podwire.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    async with asyncio.TaskGroup() as group:
        async for line in demo.stdout:
            out += line.decode()
            if found := DEMO_URL.search(line.decode()):
                group.create_task(follow(*found.groups(), lines))
    assert await demo.wait() == 0, out
    assert "Traceback" not in out, out
    texts = {event.get("text") for line in lines for event in line["events"]}
    assert {*re.findall(r"\d s  (node-\d (?:suspects|declares) .*)", out)} <= texts
    scenario = (
        r"learns from node-\d that node-7 is alive",
        r"node-[04] advertises that its link to node-[04] is down",
        r"reach the other half through node-2 and node-6",
        r"wire +node-0 → node-2 .*relay +node-2 .*relay +node-6 ",
        r"All packets take the direct path",
        r"suspects node-3",
        r"node-[0-2] (declares node-[4-7] failed|learns from node-[0-2] that node-[4-7] has)",
        r"refutes that",
        r"wire +node-0 → node-4 ",
        r"✓ 9 steps passed",
    )
    assert re.search(".*".join(scenario), out, re.S | re.M), out
    assert_commands_can_be_pasted(out, podwire.name)
    assert podwire.name not in os.listdir(podwire.home)


@pytest.mark.thorough(
    repeats="tests/e2e/apiserver/test_proxy.py::test_the_demo_passes_behind_a_proxy_and_without_kubectl"
)
def test_every_step_of_the_demo_passes(podwire: Podwire) -> None:
    """test_proxy.py runs it with flannel, and test_installing.py with Calico."""
    # Weave drops a silent link after a minute.
    out = podwire.run(demo_command(podwire, "--network", "weave"), timeout_s=240).out
    assert re.search(r"✓ 1\d steps passed", out), out
    results = re.findall(r"(?:curl -s|wget -q|GET) .*http://.*\n(.*)", out)
    assert ["Welcome to nginx!" in line for line in results] == [True] * 6, out
    assert "Cut the link between node-0 and node-1: node-2 forwards their packets" in out
    assert_commands_can_be_pasted(out, podwire.name)
    assert podwire.name not in os.listdir(podwire.home)


def test_a_demo_that_is_killed_leaves_no_cluster(podwire: Podwire) -> None:
    argv = demo_command(podwire)
    with subprocess.Popen(argv, env=podwire.env, stdout=subprocess.PIPE, text=True) as demo:
        assert demo.stdout is not None
        for line in demo.stdout:
            if "The built-in kubectl sees the nodes" in line:
                break
        assert processes_of(podwire.name) != []
        demo.kill()
    wait_for("every process has ended", lambda: not processes_of(podwire.name))
    assert podwire.name not in os.listdir(podwire.home)


def test_ctrl_c_ends_the_overview_quietly_and_removes_its_cluster(podwire: Podwire) -> None:
    with subprocess.Popen(
        demo_command(podwire, "--overview"),
        env=podwire.env,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as demo:
        assert any(line.startswith("[2]") for line in demo.stdout), demo.stderr.read()
        os.killpg(demo.pid, signal.SIGINT)
        _, errors = demo.communicate(timeout=60)
    assert (demo.returncode, errors) == (130, "")
    wait_for("every process has ended", lambda: not processes_of(podwire.name))
    assert podwire.name not in os.listdir(podwire.home)


def test_the_demo_on_racks(podwire: Podwire) -> None:
    out = podwire.run(demo_command(podwire, "--racks", "--network", "calico"), timeout_s=240).out
    assert "✓ 7 steps passed" in out, out
    assert "nexthop via 172.23.1.0 dev eth2" in out
    assert_commands_can_be_pasted(out, podwire.name)
    assert podwire.name not in os.listdir(podwire.home)
