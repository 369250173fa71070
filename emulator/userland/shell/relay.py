"""Connects a shell's streams to a command on another machine."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base import task_order
from podwire.emulator.userland.shell.context import READ_BYTES

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.emulator.host.control.node import NodeClient
    from podwire.emulator.host.control.node_messages import ExecInput, ExecOutput
    from podwire.emulator.userland.shell.context import ShellContext


class Relay:
    """Passes input, output, prompts, signals and edited files between two shells."""

    def __init__(self, ctx: ShellContext) -> None:
        self._ctx = ctx
        self._to_host: asyncio.Queue[ExecInput] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []
        # An interrupt was sent, and nothing has come since.
        self._is_silent = False

    async def run(self, client: NodeClient, argv: Sequence[str], **options: str) -> int:
        """Run a command with the ``options`` of ``NodeClient.exec``; returns its exit status."""
        ctx = self._ctx
        can_prompt = ctx.send_prompt is not None
        self._tasks = [
            asyncio.create_task(
                self._read_lines() if can_prompt else self._read(), name="relay.input"
            ),
            asyncio.create_task(self._pass_signals(), name="relay.signals"),
        ]
        edits = ctx.edit is not None
        stream = client.exec(
            argv, self._feed(), prompts=can_prompt, edits=edits, input_on_demand=False, **options
        )
        status = 0
        try:
            async with contextlib.aclosing(stream):
                async for item in stream:
                    self._is_silent = False
                    status = await self._take(item, status)
        finally:
            for task in self._tasks:
                task.cancel()
            await task_order.join(*self._tasks)
        return status

    async def _take(self, item: ExecOutput, status: int) -> int:
        ctx = self._ctx
        if "prompt" in item and ctx.send_prompt is not None:
            await ctx.send_prompt(item["prompt"])
        elif "edit" in item and ctx.edit is not None:
            edited = await ctx.edit(item["program"], item["edit"], item["data"])
            self._to_host.put_nowait({"edited": edited})
        elif "fd" in item:
            stream = ctx.stderr if item["fd"] == 2 else ctx.stdout
            stream.write(item["data"])
            await stream.drain()
        elif "exit" in item:
            return item["exit"]
        return status

    async def _feed(self) -> AsyncIterator[ExecInput]:
        while True:
            yield await self._to_host.get()

    async def _read(self) -> None:
        """Pass the input on as it comes."""
        stdin = self._ctx.stdin
        while data := b"" if stdin is None else await stdin.read(READ_BYTES):
            self._to_host.put_nowait({"stdin": data})
        self._to_host.put_nowait({"stdin": b""})

    async def _read_lines(self) -> None:
        """Pass each line on; one comes only when the other shell has asked for it."""
        stdin = self._ctx.stdin
        assert stdin is not None
        while True:
            self._to_host.put_nowait({"stdin": await stdin.readline()})

    async def _pass_signals(self) -> None:
        """Pass Ctrl-C on; a second one closes an unresponsive session."""
        interrupt = self._ctx.interrupt
        while True:
            await interrupt.wait()
            interrupt.clear()
            if self._is_silent:
                self._tasks[0].cancel()
                raise ConnectionAbortedError
            self._is_silent = True
            self._to_host.put_nowait({"signal": "INT"})
