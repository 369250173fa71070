"""Runs host programs in pods, for ``Cluster.run``."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import podwire
from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from asyncio.subprocess import Process
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

# Between SIGTERM and SIGKILL, when the test has left the program.
GRACE_S: Final = 5.0
POLL_S: Final = 0.05
# Not by PYTHONPATH, which the program would have, too.
PODWIRE: Final = (
    sys.executable,
    "-c",
    "import sys; sys.path.insert(0, sys.argv.pop(1)); "
    "from podwire.emulator.cli.main import main; sys.exit(main())",
    str(Path(podwire.__file__).parent.parent),
)


@contextlib.asynccontextmanager
async def joined(
    cluster: str, namespace: str, pod: str, argv: Sequence[str], **options: Any
) -> AsyncGenerator[Process]:
    """A program that runs in a pod in the background, as with ``podwire join``.

    ``options`` are those of ``asyncio.create_subprocess_exec``.
    """
    words = ("join", "--name", cluster, "--namespace", namespace, pod, "--", *argv)
    process = await asyncio.create_subprocess_exec(*PODWIRE, *words, **options)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        # Its remaining output is not lost, and does not block its exit.
        ended = asyncio.ensure_future(process.wait())
        if not (await asyncio.wait({ended}, timeout=GRACE_S))[0]:
            process.kill()
            await ended


async def until_listening(process: Process, network: AsyncioNetwork, port: int) -> None:
    """Return when something listens at a port of the pod; PodwireError if the program exits."""
    while process.returncode is None:
        try:
            _, writer = await network.open_connection("127.0.0.1", port)
        except OSError:
            await asyncio.sleep(POLL_S)
            continue
        writer.close()
        return
    raise PodwireError(
        f"the program exited with code {process.returncode} before it listened on port {port}"
    )
