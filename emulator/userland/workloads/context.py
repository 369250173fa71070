"""The interface between a container and its program.

A program is ``async def program(ctx: ContainerContext) -> int``; it returns its exit code.
SIGTERM sets ``ctx.stop``: a program that handles the signal returns soon after.  One that does not
is cancelled at the end of the grace period, which emulates SIGKILL.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import asyncio
    import random
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.userland.dns.core.versions import Replica
    from podwire.emulator.userland.program_io import ByteSink, Files

    Program = Callable[["ContainerContext"], Awaitable[int]]

# The exit code that the container runtime reports after SIGKILL.
EXIT_SIGKILL = 128 + 9


class CommandRunner(Protocol):
    """Runs a command of the container's image in its namespace, as ``execve`` would."""

    async def __call__(
        self,
        argv: Sequence[str],
        *,
        stdin: asyncio.StreamReader | None,
        stdout: ByteSink,
        stderr: ByteSink,
        interrupt: asyncio.Event,
    ) -> int: ...


@dataclass(slots=True)
class ContainerContext:
    """A container, as its program sees it.

    ``argv`` is the command line of the image or pod; ``addresses`` are the pod's, loopback first;
    ``cwd`` is the directory in which the program starts.  A name server puts itself in
    ``name_servers``, the pod's list, through which diagnosis reviews it even after it has exited.
    ``run_speaker`` runs the node's MetalLB speaker, for a pod with ``hostNetwork``.
    """

    argv: tuple[str, ...]
    env: dict[str, str]
    hostname: str
    addresses: tuple[str, ...]
    network: StackNetwork
    files: Files
    stdout: ByteSink
    stderr: ByteSink
    stdin: asyncio.StreamReader | None
    stop: asyncio.Event
    clock: Clock
    rng: random.Random
    run: CommandRunner
    cwd: str = "/"
    name_servers: list[Callable[[], Replica]] = field(default_factory=list)
    run_speaker: Program | None = None
    # In virtual time, the cluster's own programs use no TLS, whose bytes differ in every run.
    api_accepts_plaintext: bool = False

    @property
    def address(self) -> str:
        """The pod's own address: IPv4 if it has one, and never a link-local one."""
        others = [each for each in self.addresses if each not in ("127.0.0.1", "::1")]
        usable = [each for each in others if not each.startswith("fe80:")] or ["127.0.0.1"]
        return min(usable, key=lambda each: ":" in each)

    def print(self, line: str) -> None:
        """Write one line to standard output."""
        self.stdout.write(line.encode("utf-8", "surrogateescape") + b"\n")

    def print_error(self, line: str) -> None:
        """Write one line to standard error."""
        self.stderr.write(line.encode("utf-8", "surrogateescape") + b"\n")
