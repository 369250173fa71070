"""Records each node's packets to a file while a test runs."""

from __future__ import annotations

import asyncio
import contextlib
import re
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.output_file import open_private_file
from podwire.emulator.base.installation import podwire_command

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Generator

    from podwire.testing.cluster import Cluster

# The limit for each node, which is about 100 MB of full packets.
MAX_PACKETS: Final = 100_000
# File systems have names of up to 255 bytes, and a node's name takes up to 63.
MAX_NAME: Final = 150
DEVICE: Final = "eth0"
# For the nodes to send the remaining packets.
END_TIMEOUT_S: Final = 2.0


@contextlib.contextmanager
def record(cluster: Cluster, folder: str, test: str) -> Generator[list[Path]]:
    """Run ``podwire capture`` for each node during the block; yield the files in ``folder``."""
    files = _files(cluster, folder, test)
    with contextlib.ExitStack() as stack:
        programs = [
            stack.enter_context(_capture(cluster.name, node, file))
            for node, file in zip(cluster.nodes, files, strict=True)
        ]
        for program in programs:
            assert program.stderr is not None
            first_line = program.stderr.readline()
            if not first_line.startswith("capturing"):
                raise PodwireError(f"cannot capture packets: {first_line.strip()}")
        yield files


@contextlib.asynccontextmanager
async def recorded(cluster: Cluster, folder: str, test: str) -> AsyncGenerator[list[Path]]:
    """Like ``record``, for virtual time, where no other process can reach the cluster."""
    files, ended = _files(cluster, folder, test), asyncio.Event()

    async def end() -> AsyncGenerator[object]:
        await ended.wait()
        yield "end"

    async def write(node: str, file: BinaryIO, listening: asyncio.Event) -> None:
        try:
            with contextlib.suppress(PodwireError):  # the capture ends if its node crashes
                async with cluster._machines.connect(node) as client:
                    stream = client.capture("", DEVICE, MAX_PACKETS, end())
                    async with contextlib.aclosing(stream):
                        async for item in stream:
                            listening.set()
                            file.write(item["data"])
        finally:
            listening.set()

    with contextlib.ExitStack() as stack:
        tasks = []
        for node, path in zip(cluster.nodes, files, strict=True):
            file, listening = stack.enter_context(open_private_file(path)), asyncio.Event()
            tasks.append(asyncio.create_task(write(node, file, listening), name="recording"))
            stack.callback(tasks[-1].cancel)
            await listening.wait()
        try:
            yield files
        finally:
            ended.set()
            await asyncio.wait(tasks, timeout=END_TIMEOUT_S)


def _files(cluster: Cluster, folder: str, test: str) -> list[Path]:
    name = re.sub(r"[^\w.-]+", "-", test)[-MAX_NAME:].strip("-")
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise PodwireError(f"--podwire-capture {folder}: {error.strerror}") from None
    return [Path(folder, f"{name}-{node}.pcapng") for node in cluster.nodes]


@contextlib.contextmanager
def _capture(cluster: str, node: str, file: Path) -> Generator[subprocess.Popen[str]]:
    options = ("--name", cluster, "--write", str(file), "--count", str(MAX_PACKETS))
    command = podwire_command("capture", *options, node, DEVICE)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as (
        program
    ):
        try:
            yield program
        finally:
            program.terminate()
