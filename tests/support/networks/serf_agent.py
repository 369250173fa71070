"""A real serf agent on a loopback address."""

from __future__ import annotations

import contextlib
import subprocess
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest

from tests.support.bgp.bgp_peers import WAIT_S, Program, find

if TYPE_CHECKING:
    from collections.abc import Iterator

RPC_PORT = 7373


@dataclass(frozen=True)
class SerfAgent:
    """A running agent; its methods use serf's own client."""

    program: Program
    host: str
    process: subprocess.Popen[bytes]

    def run(self, *arguments: str) -> str:
        """Run a command of the client; returns its output."""
        verb, *others = arguments
        return self.program.run(verb, f"-rpc-addr={self.host}:{RPC_PORT}", *others)

    def members(self) -> dict[str, tuple[str, str, set[str]]]:
        """Address, status and tags of all members, by name."""
        rows = (line.split() for line in self.run("members").splitlines())
        return {row[0]: (row[1], row[2], set("".join(row[3:]).split(","))) for row in rows if row}


@contextlib.contextmanager
def serf_agent(host: str, name: str, *arguments: str) -> Iterator[SerfAgent]:
    """Run an agent at ``host``; the test is skipped if serf is not there."""
    program = find("serf", "usr/bin/serf")
    if program is None:
        pytest.skip("no serf: install serf or set PODWIRE_TEST_BGP to unpacked packages")
    command = [program.path, "agent", f"-node={name}", f"-bind={host}:7946"]
    command += [f"-rpc-addr={host}:{RPC_PORT}", *arguments]
    process = subprocess.Popen(
        command, env=program.env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    try:
        yield SerfAgent(program, host, process)
    finally:
        process.kill()
        process.wait(timeout=WAIT_S)
