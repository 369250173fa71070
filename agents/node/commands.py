"""The ``exec`` control method of a node, which ``podwire exec``, ``shell`` and ``ssh`` use."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.eras import find_era
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.control import MAX_FEED_ITEMS
from podwire.emulator.userland.shell.context import PIPE_BYTES, Pipe
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

    from podwire.emulator.base.eras import Tools
    from podwire.emulator.host.control.node_messages import ExecOutput
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.userland.shell.context import ShellContext

# Chunks of output queued for a slow caller; then the command blocks, as on a full pipe.
MAX_PENDING_CHUNKS: Final = 256


class _Output:
    """One of a command's two output streams, as chunks for the caller."""

    def __init__(self, queue: asyncio.Queue[ExecOutput], descriptor: int) -> None:
        self._queue = queue
        self._descriptor = descriptor
        self._buffer = bytearray()

    def write(self, data: bytes) -> None:
        self._buffer += data

    async def drain(self) -> None:
        """Pass the written data to the caller; wait while its queue is full."""
        if self._buffer:
            data = bytes(self._buffer)
            self._buffer.clear()
            await self._queue.put({"fd": self._descriptor, "data": data})


class _InputOnDemand(asyncio.StreamReader):
    """Asks the caller for standard input when the command first reads it."""

    def __init__(self, queue: asyncio.Queue[ExecOutput]) -> None:
        super().__init__(limit=PIPE_BYTES)
        self._queue = queue
        self._has_asked = False

    async def _ask(self) -> None:
        if not self._has_asked:
            await self._queue.put({"wants_input": True})
            self._has_asked = True

    async def read(self, n: int = -1) -> bytes:
        await self._ask()
        return await super().read(n)

    async def readexactly(self, n: int) -> bytes:
        await self._ask()
        return await super().readexactly(n)

    async def readuntil(self, separator: Any = b"\n") -> bytes:
        await self._ask()
        return await super().readuntil(separator)


class _Editing:
    """Asks the caller to let its user edit a text."""

    def __init__(self, queue: asyncio.Queue[ExecOutput]) -> None:
        self._queue = queue
        self._answers: asyncio.Queue[bytes | None] = asyncio.Queue()

    async def edit(self, program: str, name: str, data: bytes | None) -> bytes | None:
        """See ``ShellContext.edit``."""
        await self._queue.put({"edit": name, "program": program, "data": data})
        return await self._answers.get()

    def answer(self, data: object) -> None:
        """Take what the user has saved."""
        self._answers.put_nowait(data if isinstance(data, bytes) else None)


class NodeCommands:
    """Runs commands in the node's root namespace."""

    def __init__(self, make_context: Callable[..., ShellContext], tools: Tools) -> None:
        """``make_context(stdout=, stderr=, stdin=, tools=)`` returns the node's shell context.

        ``tools`` apply unless a call selects a style.
        """
        self._tools = tools
        self._make_context = make_context

    async def exec(self, call: Call) -> AsyncGenerator[ExecOutput]:
        """Serve ``NodeClient.exec``."""
        argv = call.param("argv", list)
        style = call.param("style", str, "")
        if not argv or not all(isinstance(word, str) for word in argv):
            raise UsageError("exec: parameter 'argv' must be a non-empty list of strings")
        tools = find_era(style, "style").tools if style else self._tools
        queue: asyncio.Queue[ExecOutput] = asyncio.Queue(MAX_PENDING_CHUNKS)
        out, err = _Output(queue, 1), _Output(queue, 2)
        is_on_demand = call.param("input_on_demand", bool, default=False)
        stdin = Pipe(_InputOnDemand(queue) if is_on_demand else None)
        context = self._make_context(stdout=out, stderr=err, stdin=stdin.reader, tools=tools)
        if call.param("prompts", bool, default=False):
            context.send_prompt = lambda text: queue.put({"prompt": text})
        editing = _Editing(queue)
        if call.param("edits", bool, default=False):
            context.edit = editing.edit
        command = asyncio.create_task(_run(context, argv, out, err), name=f"exec.{argv[0]}")
        feed = asyncio.create_task(_feed(call, context, stdin, queue, editing), name="exec.feed")
        try:
            while not (command.done() and queue.empty()):
                output = asyncio.create_task(queue.get(), name="exec.output")
                try:
                    await asyncio.wait({command, output}, return_when=asyncio.FIRST_COMPLETED)
                    if output.done():
                        yield output.result()
                finally:
                    output.cancel()
            yield {"exit": command.result()}
        finally:
            for task in (feed, command):
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await task


async def _run(context: ShellContext, argv: list[str], out: _Output, err: _Output) -> int:
    try:
        return await run_command(context, argv)
    finally:
        await out.drain()
        await err.drain()


async def _feed(
    call: Call,
    context: ShellContext,
    stdin: Pipe,
    replies: asyncio.Queue[ExecOutput],
    editing: _Editing,
) -> None:
    """Forward signals immediately, and input as fast as the command reads it."""
    # This queue drains the call's, so that signals pass waiting input; it has the same limit.
    chunks: asyncio.Queue[bytes] = asyncio.Queue(MAX_FEED_ITEMS)
    async with asyncio.TaskGroup() as group:
        group.create_task(_write_stdin(chunks, stdin, replies), name="exec.stdin")
        while True:
            item = await call.feed.get()
            if not isinstance(item, dict):
                continue
            if item.get("signal") == "INT":
                context.interrupt.set()
            elif "edited" in item:
                editing.answer(item["edited"])
            elif isinstance(data := item.get("stdin"), bytes):
                await chunks.put(data)


async def _write_stdin(
    chunks: asyncio.Queue[bytes], stdin: Pipe, replies: asyncio.Queue[ExecOutput]
) -> None:
    while data := await chunks.get():
        stdin.write(data)
        await stdin.drain()
        await replies.put({"taken": len(data)})
    stdin.close_write()
