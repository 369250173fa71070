"""ssh: a command or a shell on another machine, over the emulated network."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_transport import StackTransport
from podwire.emulator.userland.shell.context import (
    READ_BYTES,
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.options import Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.emulator.host.control.node_messages import ExecInput, ExecOutput

PORT: Final = 22
EXIT_FAILED: Final = 255
BANNER: Final = b"SSH-2.0-OpenSSH_7.4\r\n"
# The key that opens other machines, in the user's home.
KEY_FILE: Final = ".ssh/id_rsa"
# There are no host keys, warnings, passwords or X11; a session has a prompt if the caller has one.
_SYNTAX: Final = Syntax(
    "p= l= i= o= t n",
    inert="4 a C c= g K k m= q T x y",
    warned="A e= F= v X Y",
    missing="6 B b D E f G J L M N O R S s V W",
    in_order=True,
    status=255,
)
_SETTINGS: Final = (
    "stricthostkeychecking", "userknownhostsfile", "globalknownhostsfile", "checkhostip",
    "loglevel", "batchmode", "passwordauthentication", "identitiesonly", "compression",
    "tcpkeepalive", "serveraliveinterval", "serveralivecountmax",
)  # fmt: skip
USAGE: Final = "usage: ssh [-p port] [-i file] [user@]host [command]\n"


async def ssh(ctx: ShellContext, argv: list[str]) -> int:
    """Run the words after the host there, or a shell; returns the exit status."""
    args = _SYNTAX.parse(argv, ctx.err)
    words, port = args.operands, args.number("p", PORT, 1, 65535)
    connect_s = None
    for setting in args.values("o"):
        name, _, value = setting.replace("=", " ").partition(" ")
        if name.lower() == "connecttimeout" and whole_number(value) is not None:
            connect_s = int(value) or None
        elif name.lower() not in _SETTINGS or (name.lower(), value) == (_SETTINGS[0], "yes"):
            raise not_emulated(f"-o {setting}", EXIT_FAILED)
    if not all(name.endswith(KEY_FILE) for name in args.values("i")):
        raise not_emulated(f"a key other than ~/{KEY_FILE}", EXIT_FAILED)
    if not words:
        ctx.err(USAGE)
        return EXIT_FAILED
    if "t" in args and (words[1:] or ctx.send_prompt is None):
        ctx.err("ssh: -t: forcing a terminal is not emulated, and has no effect\n")
    if "n" in args:
        ctx = replace(ctx, stdin=None, send_prompt=None)
    user, _, host = words[0].rpartition("@")
    user = args.value("l", user)
    return await log_in(ctx, host, words[1:], port=port, connect_s=connect_s, user=user)


async def log_in(
    ctx: ShellContext,
    host: str,
    command: list[str],
    *,
    port: int = PORT,
    name: str = "",
    connect_s: float | None = None,
    user: str = "",
) -> int:
    """Run a command, or without one a shell, on a machine; ``name`` is that of its prompt."""
    session = _Session(ctx, host, port, connect_s)
    try:
        async with NodeClient(join_host_port(host, port), session) as client:
            status = await session.run(client, command, user)
    except socket.gaierror:
        ctx.err(f"ssh: Could not resolve hostname {host}: Name or service not known\n")
        return EXIT_FAILED
    except OSError as error:
        ctx.err(f"ssh: connect to host {host} port {port}: {os_error_text(error)}\n")
        return EXIT_FAILED
    except PodwireError as error:
        ctx.err(f"{name or host}: {error}\n")
        return EXIT_FAILED
    if ctx.send_prompt is not None and not command:
        ctx.err(f"Connection to {name or host} closed.\n")
    return status


class _Session:
    """Passes input, output, prompts, signals and edited files between two shells."""

    def __init__(self, ctx: ShellContext, host: str, port: int, connect_s: float | None) -> None:
        self._connect_s = connect_s
        self._ctx = ctx
        self._host = host
        self._port = port
        self._to_host: asyncio.Queue[ExecInput] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []
        # An interrupt was sent, and nothing has come since.
        self._is_silent = False

    async def connect(self, address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open the connection, and exchange the lines that SSH begins with."""
        network = self._ctx.network
        try:
            async with asyncio.timeout(self._connect_s):
                reader, writer = await network.open_connection(self._host, self._port)
        except TimeoutError:
            raise TimeoutError(errno.ETIMEDOUT, "Connection timed out") from None
        if isinstance(writer.transport, StackTransport):
            writer.transport.keep_alive()  # TCPKeepAlive, with the times of the sysctls
        writer.write(BANNER)
        if not (await reader.readline()).startswith(b"SSH-"):
            writer.close()
            raise PodwireError("Connection closed by remote host")
        return reader, writer

    async def run(self, client: NodeClient, command: list[str], user: str) -> int:
        """Run a command until it exits; returns its exit status."""
        ctx = self._ctx
        try:
            key = ctx.files.read(f"{ctx.env.get('HOME', '/root')}/{KEY_FILE}").decode().strip()
        except OSError:
            key = ""
        can_prompt = ctx.send_prompt is not None
        self._tasks = [
            asyncio.create_task(
                self._read_lines() if can_prompt else self._read(), name="ssh.input"
            ),
            asyncio.create_task(self._pass_signals(), name="ssh.signals"),
        ]
        stream = client.exec(
            ["sh", "-c", " ".join(command)] if command else ["sh"],
            self._feed(),
            key=key,
            user=user,
            prompts=can_prompt,
            edits=ctx.edit is not None,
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
            await asyncio.gather(*self._tasks, return_exceptions=True)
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


COMMAND: Final = Command(ssh, usage=USAGE, in_images=("netshoot",))
