"""ssh: a command or a shell on another machine, over the emulated network."""

from __future__ import annotations

import asyncio
import socket
from dataclasses import replace
from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_transport import StackTransport
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.options import Syntax, not_emulated
from podwire.emulator.userland.shell.relay import Relay

PORT: Final = 22
EXIT_FAILED: Final = 255
BANNER: Final = b"SSH-2.0-OpenSSH_7.4\r\n"
# The key that opens other machines, in the user's home.
KEY_FILE: Final = ".ssh/id_rsa"
# There are no host keys, warnings, passwords or X11; a session has a prompt if the caller has one.
_SYNTAX: Final = Syntax(
    "p= l= i= o= F= t n",
    inert="4 a C c= g K k m= q T x y",
    warned="A e= v X Y",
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
    if not {*args.values("F")} <= {"/dev/null", "none"}:
        raise not_emulated("a configuration file (-F)", EXIT_FAILED)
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
    connector = _Connector(ctx, host, port, connect_s)
    argv = ["sh", "-c", " ".join(command)] if command else ["sh"]
    try:
        async with NodeClient(join_host_port(host, port), connector) as client:
            status = await Relay(ctx).run(client, argv, key=_key(ctx), user=user)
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


def _key(ctx: ShellContext) -> str:
    try:
        return ctx.files.read(f"{ctx.env.get('HOME', '/root')}/{KEY_FILE}").decode().strip()
    except OSError:
        return ""


class _Connector:
    """Carries the control channel over a TCP connection of the emulated network."""

    def __init__(self, ctx: ShellContext, host: str, port: int, connect_s: float | None) -> None:
        self._connect_s = connect_s
        self._ctx = ctx
        self._host = host
        self._port = port

    async def connect(self, address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open the connection, and exchange the lines that SSH begins with."""
        network = self._ctx.network
        try:
            async with asyncio.timeout(self._connect_s):
                reader, writer = await network.open_connection(self._host, self._port)
        except TimeoutError:
            raise linux.error(linux.ETIMEDOUT) from None
        if isinstance(writer.transport, StackTransport):
            writer.transport.keep_alive()  # TCPKeepAlive, with the times of the sysctls
        writer.write(BANNER)
        if not (await reader.readline()).startswith(b"SSH-"):
            writer.close()
            raise PodwireError("Connection closed by remote host")
        return reader, writer


COMMAND: Final = Command(ssh, usage=USAGE, in_images=("netshoot",))
