"""Debian's Mininet as a peer: hosts on one Linux bridge, without a controller or Open vSwitch.

It needs root, and runs in new network, mount and PID namespaces, where sysctls are read-only.  Its
packages are unpacked and not installed, because they would bring services.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from tests.support.client_versions import CACHE

PACKAGES: Final = ("mininet", "bridge-utils", "net-tools")
DIRECTORY: Final = CACHE / "podwire-test-peers/mininet"
# When the first process of a PID namespace exits, the kernel kills all hosts.
ISOLATED: Final = ("unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child")
READ_ONLY_SYSCTLS: Final = 'mount --bind -o ro /proc/sys /proc/sys && exec "$@"'
TIMEOUT_S: Final = 120.0
PROGRAM: Final = """
import os, sys, time
from mininet.net import Mininet
from mininet.nodelib import LinuxBridge
from mininet.topo import SingleSwitchTopo

Mininet.inited = True  # Mininet.init() would raise the machine's sysctls and resource limits
net = Mininet(SingleSwitchTopo(int(sys.argv[1])), switch=LinuxBridge, controller=None)
net.start()
started_at = time.monotonic()
first, *others = net.hosts
for host in others:
    # A connection to a closed port is refused only if both directions work.
    answer = first.cmd(f"LC_ALL=C timeout 5 bash -c ': </dev/tcp/{host.IP()}/9'")
    assert "refused" in answer, f"{first} does not reach {host}"
print(started_at, flush=True)
os._exit(0)
"""


class UnavailableError(Exception):
    """Mininet does not run on this host."""


def start_s(hosts: int) -> float:
    """Return the time from the command until Mininet has started; raises UnavailableError."""
    if os.geteuid() != 0:
        raise UnavailableError("it needs root")
    if not DIRECTORY.exists():
        _unpack()
    programs = [str(DIRECTORY / name) for name in ("usr/bin", "usr/sbin", "bin", "sbin")]
    env = {
        "PATH": os.pathsep.join((*programs, os.environ["PATH"])),
        "PYTHONPATH": str(DIRECTORY / "usr/lib/python3/dist-packages"),
        "PYTHONWARNINGS": "ignore",
    }
    # Mininet 2.3 imports distutils, which only Debian's Python still has.
    python = shutil.which("python3", path=os.defpath) or sys.executable
    argv = [*ISOLATED, "sh", "-c", READ_ONLY_SYSCTLS, "sh", python, "-c", PROGRAM, str(hosts)]
    began_at = time.monotonic()
    return float(_output(argv, env=env).splitlines()[-1]) - began_at


def _unpack() -> None:
    DIRECTORY.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=DIRECTORY.parent) as downloads:
        _output(["apt-get", "download", "-qq", *PACKAGES], cwd=downloads)
        unpacked = Path(downloads, "unpacked")
        for package in Path(downloads).glob("*.deb"):
            _output(["dpkg", "-x", str(package), str(unpacked)])
        unpacked.rename(DIRECTORY)


def _output(argv: list[str], *, env: dict[str, str] | None = None, cwd: str | None = None) -> str:
    try:
        done = subprocess.run(
            argv,
            env=env,
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    except OSError as error:
        raise UnavailableError(f"{argv[0]}: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise UnavailableError(f"{argv[0]} did not finish within {TIMEOUT_S:.0f} s") from None
    if done.returncode:
        lines = done.stderr.strip().splitlines()
        raise UnavailableError(lines[-1] if lines else f"{argv[0]} exited with {done.returncode}")
    return done.stdout
