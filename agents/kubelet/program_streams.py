"""The standard streams of a real process: pipes, or a terminal."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import struct
import termios
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.waits import until_readable, until_writable

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.userland.program_io import ByteSink

READ_BYTES: Final = 64 * 1024


class Streams:
    """Both ends of a program's streams; ``given`` are its own."""

    def __init__(self, *, with_input: bool, tty: bool) -> None:
        self._tty = tty
        self._program: list[int] = []
        self._input = self._output = self._errors = -1
        if tty:
            return
        if with_input:
            read, self._input = os.pipe2(os.O_CLOEXEC)
        else:
            read = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
        self._output, out = os.pipe2(os.O_CLOEXEC)
        self._errors, err = os.pipe2(os.O_CLOEXEC)
        self._program = [read, out, err]

    @contextlib.contextmanager
    def given(self) -> Iterator[list[int]]:
        """The program's ends, which are closed here afterwards."""
        try:
            yield self._program
        finally:
            for descriptor in self._program:
                os.close(descriptor)
            self._program = []

    def started(self, terminal: int) -> None:
        """The program runs; ``terminal`` is the master of its terminal, or -1."""
        if self._tty:
            self._output = terminal
            self._input = os.dup(terminal)

    def resize(self, columns: int, rows: int) -> None:
        """The window of the program's terminal has this size."""
        if self._tty and self._output >= 0:
            size = struct.pack("HHHH", rows, columns, 0, 0)
            with contextlib.suppress(OSError):  # it has exited
                fcntl.ioctl(self._output, termios.TIOCSWINSZ, size)

    async def copy(
        self, stdin: asyncio.StreamReader | None, stdout: ByteSink, stderr: ByteSink
    ) -> None:
        """Copy until the program and its children have closed their outputs."""
        feeding = asyncio.create_task(_feed(stdin, self._input)) if stdin is not None else None
        try:
            async with asyncio.TaskGroup() as group:
                for descriptor, sink in ((self._output, stdout), (self._errors, stderr)):
                    if descriptor >= 0:
                        group.create_task(_copy(descriptor, sink))
        finally:
            if feeding is not None:
                feeding.cancel()
                await asyncio.wait({feeding})

    def close(self) -> None:
        """Close the node's ends."""
        for descriptor in (self._input, self._output, self._errors, *self._program):
            if descriptor >= 0:
                os.close(descriptor)
        self._input = self._output = self._errors = -1
        self._program = []


async def _copy(descriptor: int, sink: ByteSink) -> None:
    os.set_blocking(descriptor, False)
    with contextlib.suppress(BrokenPipeError):  # the reader has disconnected
        while True:
            try:
                data = os.read(descriptor, READ_BYTES)
            except BlockingIOError:
                await until_readable(descriptor)
                continue
            except OSError:  # the last process of a terminal has exited
                return
            if not data:
                return
            sink.write(data)
            await sink.drain()


async def _feed(source: asyncio.StreamReader, descriptor: int) -> None:
    """Copy the input; a pipe is closed at its end, a terminal stays."""
    os.set_blocking(descriptor, False)
    with contextlib.suppress(OSError):  # the program has closed its input
        while data := await source.read(READ_BYTES):
            while data:
                try:
                    data = data[os.write(descriptor, data) :]
                except BlockingIOError:
                    await until_writable(descriptor)
    if not os.isatty(descriptor):
        # The number stays taken until ``Streams.close``, and the program sees the end.
        nothing = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)
        os.dup2(nothing, descriptor, inheritable=False)
        os.close(nothing)
