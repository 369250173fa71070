"""Places to run commands in, and what runs a script there."""

from __future__ import annotations

import asyncio
import random
from types import SimpleNamespace
from typing import Any, cast

from podwire.emulator.base.clock import Clock, real_clock
from podwire.emulator.net.aio.descriptors import Descriptors
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.userland.shell.commands.table import node_commands
from podwire.emulator.userland.shell.context import Buffer, ShellContext
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.run import run_command

EPOCH = 1_525_874_322.0


def make_context(
    style: str = "gnu", stdin: bytes | None = None
) -> tuple[ShellContext, Buffer, Buffer]:
    out, err = Buffer(), Buffer()
    # Not the time since the machine's start, after which it may be another day.
    began = asyncio.get_running_loop().time()
    clock = Clock(lambda: asyncio.get_running_loop().time() - began, EPOCH)
    reader = None
    if stdin is not None:
        reader = asyncio.StreamReader()
        reader.feed_data(stdin)
        reader.feed_eof()
    files = MemoryFiles(
        clock.time,
        files={"/run/flannel/subnet.env": (b"FLANNEL_MTU=1450\nFLANNEL_IPMASQ=true\n", EPOCH)},
        directories=("/tmp", "/etc"),
    )
    context = ShellContext(
        commands=node_commands(),
        kernel=cast("Any", SimpleNamespace(expose=lambda ns: None)),
        ns=cast("Any", None),
        network=cast("Any", SimpleNamespace(descriptors=Descriptors(), call_log=None)),
        files=files,
        hostname="w1",
        env={"NAME": "world", "LIST": "a b  c"},
        stdout=out,
        stderr=err,
        clock=clock,
        rng=random.Random(1),
        stdin=reader,
        style=style,
    )
    return context, out, err


async def run(script: str, style: str = "gnu", stdin: bytes | None = None) -> tuple[int, str, str]:
    context, out, err = make_context(style, stdin)
    status = await run_command(context, ["sh", "-c", script])
    return status, out.text, err.text


def place(files: MemoryFiles, stdin: bytes | None = None) -> ShellContext:
    kernel = Kernel("n", clock=asyncio.get_running_loop().time, rng=random.Random(1))
    reader = None
    if stdin is not None:
        reader = asyncio.StreamReader()
        reader.feed_data(stdin)
        reader.feed_eof()
    return ShellContext(
        commands=node_commands(),
        kernel=kernel,
        ns=kernel.root,
        network=StackNetwork(kernel.root),
        files=files,
        hostname="p",
        env={},
        stdout=Buffer(),
        stderr=Buffer(),
        clock=real_clock(),
        rng=random.Random(1),
        stdin=reader,
    )


def memory(**texts: str) -> MemoryFiles:
    files = {f"/src/{name}": (text.encode(), 1.0) for name, text in texts.items()}
    return MemoryFiles(lambda: 1.0, files=files, directories=("/src", "/dst"))
