"""The same scripts in a Linux network namespace and on a node: equal output and exit status.

A script may also be rejected as "not emulated"; accepting it with a different result is a failure.
The files in ``same_scripts`` have one script per line.  Each starts in a new namespace in which
``lo`` is up and the veth ``e0`` (10.1.1.1/24) is connected to ``e1`` (10.1.1.2/24) in namespace
``b``.  The prefix ``differs:`` marks a known difference, which is an expected failure.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

import pytest

from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.kernel_timers import KernelTimers
from tests.support.programs.shells import memory, place

pytestmark = pytest.mark.root

# Private mounts keep the names of namespaces, and the history of nstat, away from the machine's.
LINUX_SETUP: Final = """set -e
mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /tmp
quiet='[ ! -d /proc/sys/net/ipv6 ] || echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6'
sh -c "$quiet"; ip netns add b; ip netns exec b sh -c "$quiet"
for name in ip_forward conf/all/rp_filter conf/default/rp_filter; do
    echo 0 > /proc/sys/net/ipv4/$name
done
"""
NODE_SETUP: Final = "set -e; mkdir /tmp; ip netns add b; sysctl -qw net.ipv4.ip_forward=0\n"
SETUP: Final = """ip link set lo up
ip link add e0 type veth peer name e1 netns b
ip link set e0 address 02:00:00:00:00:01; ip -n b link set e1 address 02:00:00:00:00:02
ip addr add 10.1.1.1/24 dev e0; ip link set e0 up
ip -n b addr add 10.1.1.2/24 dev e1; ip -n b link set e1 up
"""
# Linux reports the carrier of a new link a moment later.
LINUX_WAIT: Final = "until ip link show e0 | grep -q 'state UP'; do sleep 0.01; done\n"
DIFFERS: Final = "differs: "
SCRIPTS: Final = [
    pytest.param(
        line.removeprefix(DIFFERS),
        id=f"{path.stem}-{number}",
        marks=pytest.mark.xfail(line.startswith(DIFFERS), reason="known difference", strict=False),
    )
    for path in sorted(Path(__file__).with_name("same_scripts").glob("*.txt"))
    for number, line in enumerate(path.read_text().splitlines(), 1)
    if line and not line.startswith("#")
]


def on_linux(script: str) -> tuple[int, str]:
    if os.geteuid() != 0:
        pytest.skip("needs root to create a network namespace")
    programs = re.findall(r"\b(?:ifconfig|iptables|ipset|netstat|nstat|ping|sysctl)\b", script)
    for program in ("unshare", "ip", *programs):
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")
    text = f"{LINUX_SETUP}{SETUP}{LINUX_WAIT}set +e; echo ready\n{script}"
    done = subprocess.run(
        ["unshare", "-nm", "sh", "-c", text],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env={"PATH": os.environ["PATH"], "LC_ALL": "C"},
    )
    if not done.stdout.startswith("ready\n"):
        pytest.skip(f"network namespaces do not work here: {done.stderr.strip()}")
    return done.returncode, done.stdout.removeprefix("ready\n")


async def on_node(script: str) -> tuple[int, str, str]:
    out, err = Buffer(), Buffer()
    context = place(memory()).redirected(stdout=out, stderr=err)
    KernelTimers(context.kernel)
    assert await run_command(context, ["sh", "-c", NODE_SETUP + SETUP]) == 0, err.text
    out.data.clear()
    return await run_command(context, ["sh", "-c", script]), out.text, err.text


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_node_behaves_like_linux(script: str) -> None:
    with contextlib.closing(SimLoop()) as loop:
        status, out, err = loop.run_until_complete(asyncio.wait_for(on_node(script), 600))
    if "not emulated" not in err:
        assert (status, out) == on_linux(script), f"{script}\n{err}"
