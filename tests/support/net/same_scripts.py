"""Runs a shell script in a new Linux network namespace, and on a node in virtual time.

``lo`` is up, and the veth ``e0`` (10.1.1.1/24) is connected to ``e1`` (10.1.1.2/24) in namespace
``b``.  The commands of ``first`` run before the devices are created.  With ``version=6`` they also
have IPv6, and fd00:10:1:1::1/64 and fd00:10:1:1::2/64.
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
from podwire.emulator.net.stack.devices.bridge import CALL_IPTABLES
from podwire.emulator.net.stack.sock.credentials import Credentials
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.families import ENABLE_IPV6
from tests.support.net.kernel_timers import KernelTimers
from tests.support.programs.shells import memory, place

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
_IPV6_FIRST: Final = f"{ENABLE_IPV6} net.ipv6.conf.all.forwarding=0; ip netns exec b {ENABLE_IPV6}"
_IPV6_SETUP: Final = """ip addr add fd00:10:1:1::1/64 dev e0 nodad
ip -n b addr add fd00:10:1:1::2/64 dev e1 nodad
for ip in ip 'ip -n b'; do
    until $ip -6 route show table local | grep -q 'local fe80'; do sleep 0.01; done
done
"""
# Linux reports the carrier of a new link a moment later.
LINUX_WAIT: Final = "until ip link show e0 | grep -q 'state UP'; do sleep 0.01; done\n"

_PROGRAMS: Final = (
    r"\b(?:busybox|ifconfig|ip6?tables|ipset|nc|netstat|nstat|ping|setpriv|sysctl|tracepath"
    r"|traceroute)\b"
)


def _setup(first: str, version: int) -> str:
    if version == 4:
        return f"{first}\n{SETUP}"
    return f"{_IPV6_FIRST}\n{first}\n{SETUP}{_IPV6_SETUP}"


def on_linux(script: str, first: str = "", *, version: int = 4) -> tuple[int, str]:
    """Return the status and the output; background processes end with their PID namespace."""
    if os.geteuid() != 0:
        pytest.skip("needs root to create a network namespace")
    if version == 6 and not Path("/proc/sys/net/ipv6").is_dir():
        pytest.skip("the kernel has no IPv6")
    for program in {"unshare", "ip", *re.findall(_PROGRAMS, script)}:
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")
    text = f"{LINUX_SETUP}{_setup(first, version)}{LINUX_WAIT}set +e; echo ready\n{script}"
    done = subprocess.run(
        ["unshare", "-nmpf", "--kill-child", "sh", "-c", text],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env={"PATH": os.environ["PATH"], "LC_ALL": "C"},
    )
    if not done.stdout.startswith("ready\n"):
        pytest.skip(f"network namespaces do not work here: {done.stderr.strip()}")
    return done.returncode, done.stdout.removeprefix("ready\n")


def on_node(
    script: str, first: str = "", *, is_privileged: bool = True, version: int = 4
) -> tuple[int, str, str]:
    """Return the status, the output and the errors."""

    async def run() -> tuple[int, str, str]:
        out, err = Buffer(), Buffer()
        context = place(memory()).redirected(stdout=out, stderr=err)
        KernelTimers(context.kernel)
        context.ns.sysctl[CALL_IPTABLES] = 1  # as when a node boots
        setup = NODE_SETUP + _setup(first, version)
        assert await run_command(context, ["sh", "-c", setup]) == 0, err.text
        out.data.clear()
        if not is_privileged:
            context.network.credentials = Credentials(False, False, (0,), False)
        try:
            return await run_command(context, ["sh", "-c", script]), out.text, err.text
        finally:
            context.processes.end()
            await asyncio.sleep(1)  # for the cancelled jobs to end

    with contextlib.closing(SimLoop()) as loop:
        return loop.run_until_complete(asyncio.wait_for(run(), 600))
