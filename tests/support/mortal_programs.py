"""Small programs that run unchanged as a process and as served code.

Each connects to a peer, sends half a reply, and obeys the commands that it reads.  What it does
goes to a file, which stands for its disk.  As a script: ``mortal_programs.py NAME HOST PORT FILE``.
"""

from __future__ import annotations

import asyncio
import select
import signal
import socket
import sys
import threading
from typing import Any

GREETING = b"half of the reply"


class Program:
    def __init__(self, host: str, port: str, disk: str) -> None:
        self.peer, self.disk = (host, int(port)), disk

    def note(self, text: str) -> None:
        with open(self.disk, "a") as file:
            file.write(f"{text}\n")

    def obey(self, command: bytes, send: Any) -> None:
        self.note(f"read {command!r}")
        send(b"!")
        if command == b"x":
            sys.exit(3)

    async def stream(self) -> None:
        reader, writer = await asyncio.open_connection(*self.peer)
        writer.write(GREETING)
        try:
            while True:
                self.obey(await reader.readexactly(1), writer.write)
        except (OSError, EOFError, asyncio.CancelledError) as error:
            self.note(f"except {error!r}")
        finally:
            self.note("finally")

    async def protocol(self) -> None:
        program = self

        class Protocol(asyncio.Protocol):
            def connection_made(self, transport: Any) -> None:
                self.transport = transport
                transport.write(GREETING)

            def data_received(self, data: bytes) -> None:
                program.obey(data, self.transport.write)

            def connection_lost(self, exc: Exception | None) -> None:
                program.note("connection_lost")

        await asyncio.get_running_loop().create_connection(Protocol, *self.peer)
        await asyncio.Event().wait()

    async def thread(self) -> None:
        await asyncio.to_thread(self._blocking, lambda sock: None)

    async def selecting(self) -> None:
        def until_readable(sock: socket.socket) -> None:
            self.note(f"readable: {len(select.select([sock], [], [], 600)[0])}")

        await asyncio.to_thread(self._blocking, until_readable)

    def _blocking(self, until_readable: Any) -> None:
        with socket.create_connection(self.peer) as sock:
            sock.sendall(GREETING)
            try:
                while True:
                    until_readable(sock)
                    if not (command := sock.recv(1)):
                        raise EOFError
                    self.obey(command, sock.sendall)
            except (OSError, EOFError) as error:
                self.note(f"except {error!r}")
            finally:
                self.note("finally")

    async def watching(self) -> None:
        loop, connected = asyncio.get_running_loop(), asyncio.Event()
        with socket.socket() as sock:
            sock.setblocking(False)
            self.note(f"connect: {sock.connect_ex(self.peer)}")
            loop.add_writer(sock, connected.set)
            await connected.wait()
            loop.remove_writer(sock)
            sock.send(GREETING)
            loop.add_reader(sock, lambda: self.obey(sock.recv(1), sock.send))
            await asyncio.Event().wait()

    async def nonreading_stream(self) -> None:
        _, writer = await asyncio.open_connection(*self.peer)
        writer.transport.pause_reading()  # type: ignore[attr-defined]
        writer.write(GREETING)
        await asyncio.Event().wait()

    async def nonreading_thread(self) -> None:
        with await asyncio.to_thread(socket.create_connection, self.peer) as sock:
            await asyncio.to_thread(sock.sendall, GREETING)
            await asyncio.Event().wait()

    async def draining(self) -> None:
        """Keep obeying after SIGTERM."""
        writer = await self._obeying()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, writer.write, b"T")
        await self._greet_and_wait(writer)

    async def returning(self) -> None:
        writer, stop = await self._obeying(), asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        writer.write(GREETING)
        await stop.wait()

    async def exiting(self) -> None:
        signal.signal(signal.SIGTERM, lambda number, _: sys.exit(number))
        await self._greet_and_wait(await self._obeying())

    async def cancelling(self) -> None:
        def cancel_all() -> None:
            self.note(f"cancelled {len([task.cancel() for task in asyncio.all_tasks()])}")

        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, cancel_all)
        await self._greet_and_wait(await self._obeying())

    async def removing(self) -> None:
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, sys.exit)
        self.note(f"{[loop.remove_signal_handler(signal.SIGTERM) for _ in range(2)]}")
        self.note(repr(signal.signal(signal.SIGTERM, signal.SIG_IGN)))
        await self._greet_and_wait(await self._obeying())

    def blocking(self) -> None:
        stop = threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: stop.set())
        with socket.create_connection(self.peer) as sock:
            sock.sendall(GREETING)
            stop.wait()
            sock.sendall(b"goodbye")

    async def _obeying(self) -> asyncio.StreamWriter:
        reader, writer = await asyncio.open_connection(*self.peer)

        async def obey() -> None:
            try:
                while True:
                    self.obey(await reader.readexactly(1), writer.write)
            finally:
                writer.write(b"goodbye")

        self.task = asyncio.create_task(obey())
        return writer

    async def _greet_and_wait(self, writer: asyncio.StreamWriter) -> None:
        writer.write(GREETING)
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.01)
            self.note("finally")
            writer.write(b", the end")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # as Linux does for a container's process 1
    if (main := getattr(Program(*sys.argv[2:]), sys.argv[1])()) is not None:
        asyncio.run(main)
