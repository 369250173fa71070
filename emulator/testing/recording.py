"""Records each node's packets to a file while a test runs."""

from __future__ import annotations

import contextlib
import re
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.emulator.testing.cluster import Cluster

# Of each node; some 100 MB of full packets.  A test that needs more can capture what it looks for.
MAX_PACKETS: Final = 100_000
# File systems have names of up to 255 bytes, and a node's name takes up to 63.
MAX_NAME: Final = 150
DEVICE: Final = "eth0"


@contextlib.contextmanager
def record(cluster: Cluster, folder: str, test: str) -> Generator[list[Path]]:
    """Record into ``folder``, which is made; yields the files."""
    name = re.sub(r"[^\w.-]+", "-", test)[-MAX_NAME:].strip("-")
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise PodwireError(f"--podwire-capture {folder}: {error.strerror}") from None
    files = [Path(folder, f"{name}-{node}.pcapng") for node in cluster.nodes]
    with contextlib.ExitStack() as stack:
        programs = [
            stack.enter_context(_capture(cluster.name, node, file))
            for node, file in zip(cluster.nodes, files, strict=True)
        ]
        for program in programs:
            assert program.stderr is not None
            said = program.stderr.readline()
            if not said.startswith("capturing"):
                raise PodwireError(f"cannot capture packets: {said.strip()}")
        yield files


@contextlib.contextmanager
def _capture(cluster: str, node: str, file: Path) -> Generator[subprocess.Popen[str]]:
    options = ("--name", cluster, "--write", str(file), "--count", str(MAX_PACKETS))
    command = (sys.executable, "-m", "podwire", "capture", *options, node, DEVICE)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as (
        program
    ):
        try:
            yield program
        finally:
            program.terminate()
