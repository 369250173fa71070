"""Builds and runs a peer made with upstream's Go library of Weave's mesh."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

SOURCE = Path(__file__).parent / "weave_go_peer"
# Where Debian's packages of Go libraries are.
LIBRARIES = Path("/usr/share/gocode")
BUILD_S = 120


def build_peer(directory: Path) -> Path:
    """Build the peer there; the test is skipped without Go or the library."""
    go = shutil.which("go")
    if go is None or not (LIBRARIES / "src/github.com/weaveworks/mesh").exists():
        pytest.skip("no Go or no golang-github-weaveworks-mesh-dev: no real mesh peer")
    binary = directory / "weave-peer"
    env = {**os.environ, "GO111MODULE": "off", "GOPATH": str(LIBRARIES), "GOFLAGS": ""}
    if "HOME" not in env:
        # Else Go has its usual cache there.
        env.setdefault("GOCACHE", str(directory / "go-cache"))
    result = subprocess.run(
        [go, "build", "-o", binary, "."],
        cwd=SOURCE,
        env=env,
        timeout=BUILD_S,
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stderr
    return binary


class GoPeer:
    """A running peer; ``lines`` is its output so far."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self.lines: list[str] = []

    async def read(self) -> None:
        """Collect its lines."""
        assert self._process.stdout is not None
        while line := await self._process.stdout.readline():
            self.lines.append(line.decode().rstrip("\n"))

    def tell(self, command: str) -> None:
        """Give it a command."""
        assert self._process.stdin is not None
        self._process.stdin.write(f"{command}\n".encode())

    async def said(self, line: str) -> None:
        """Wait until it has printed a line."""
        await until(lambda: line in self.lines, f"the peer says {line!r}, not {self.lines[-5:]}")

    async def status(self) -> dict[str, Any]:
        """Its own status."""
        seen = len(self.lines)
        self.tell("status")

        def answers() -> list[str]:
            return [line for line in self.lines[seen:] if line.startswith("status ")]

        await until(lambda: bool(answers()), "the peer's status")
        status: dict[str, Any] = json.loads(answers()[0].removeprefix("status "))
        return status


@contextlib.asynccontextmanager
async def go_peer(binary: Path, host: str, name: str, *options: str) -> AsyncIterator[GoPeer]:
    """Run a peer that listens at ``host``, port 6783."""
    process = await asyncio.create_subprocess_exec(
        binary,
        *(f"-host={host}", f"-name={name}", *options),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        limit=1 << 20,
    )
    peer = GoPeer(process)
    reading = asyncio.create_task(peer.read())
    try:
        await peer.said("ready")
        yield peer
    finally:
        process.kill()
        await process.wait()
        await reading
