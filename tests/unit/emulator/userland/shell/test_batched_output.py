"""Text tools pass their output on in batches, and before they wait."""

from __future__ import annotations

import asyncio

import pytest

from podwire.emulator.userland.shell.context import STDIO_BYTES, Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import make_context

COPIES = [
    ["grep", "."],
    ["cut", "-c1-"],
    ["fold"],
    ["cat", "-s"],
    ["sed", "s/^//"],
    ["awk", "{ print }"],
    ["awk", 'BEGIN { while (getline <"-") print }'],
]


class Client(Buffer):
    """Like the output of ``kubectl exec``, which sends a message for each ``drain``."""

    def __init__(self) -> None:
        super().__init__()
        self.messages = asyncio.Queue[bytes]()

    async def drain(self) -> None:
        if self.data:
            self.messages.put_nowait(bytes(self.data))
            self.data.clear()


@pytest.mark.parametrize("argv", COPIES)
async def test_many_lines_take_few_messages(argv: list[str]) -> None:
    context, _, _ = make_context(stdin=b"line\n" * 3000)
    client = Client()
    assert await run_command(context.redirected(stdout=client), argv) == 0
    messages = [client.messages.get_nowait() for _ in range(client.messages.qsize())]
    assert b"".join(messages) == b"line\n" * 3000
    assert len(messages) < 10


@pytest.mark.parametrize("argv", COPIES)
async def test_a_line_does_not_wait_for_the_next(argv: list[str]) -> None:
    context, _, _ = make_context()
    stdin, client = asyncio.StreamReader(), Client()
    command = run_command(context.redirected(stdin=stdin, stdout=client), argv)
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        tasks.create_task(command, name="tool")
        for line in (b"one\n", b"two\n"):
            stdin.feed_data(line)
            assert await client.messages.get() == line
        stdin.feed_eof()


@pytest.mark.parametrize("argv", [["sed", ":a;p;ba"], ["awk", "{ while (1) print }"]])
async def test_the_output_of_an_endless_loop_does_not_pile_up(argv: list[str]) -> None:
    context, _, _ = make_context(stdin=b"x" * 99 + b"\n")
    client = Client()
    command = run_command(context.redirected(stdout=client), argv)
    async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        tasks.create_task(command, name="tool")
        message = await client.messages.get()
        context.interrupt.set()
    assert len(message) < STDIO_BYTES + 100
