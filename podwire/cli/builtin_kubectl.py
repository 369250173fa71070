"""Runs the kubectl of the emulated machines on the host, with its files, network and terminal."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import select
import signal
import ssl
import stat
import sys
import termios
import tty
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, NoReturn
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

import aiohttp

from podwire.cli.editor import edit_text
from podwire.cluster.client.kubectl_lookup import INSTALL_URL
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.rng import real_rng
from podwire.emulator.base.waits import until_readable
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck
from podwire.emulator.net.addr import MAX_PORT
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.userland.shell.commands.kubectl.kubectl import run_kubectl
from podwire.emulator.userland.shell.context import READ_BYTES
from podwire.emulator.userland.shell.input import MAX_INPUT_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

STDIN, STDOUT, STDERR = 0, 1, 2
# For one manifest of a web server.
DOWNLOAD_TIMEOUT_S: Final = 60.0
LIMITS: Final = (
    "This is Podwire's built-in kubectl, which has only the common commands and flags; for all of "
    f"them, install kubectl: {INSTALL_URL}\n"
)
_TERMINATING: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


def run_builtin(argv: list[str], environment: Mapping[str, str], *, is_open: bool) -> int:
    """Run one kubectl command as the whole process, and return its exit code.

    ``port-forward`` and ``proxy`` reject other users of the host, unless the cluster ``is_open``.
    """
    terminal = _Terminal()
    for number in _TERMINATING:
        if signal.getsignal(number) != signal.SIG_IGN:  # as nohup and background jobs set it
            signal.signal(number, terminal.on_signal)

    async def main() -> int:
        machine = _HostMachine(environment, terminal, is_open=is_open)
        try:
            return await run_kubectl(machine, argv, download=_download, host=terminal)
        except OSError as error:
            where = f"{error.filename}: " if error.filename else ""
            machine.err(f"error: {where}{error.strerror or error}\n")
            return 1

    return asyncio.run(main())


class _Terminal:
    """The terminal at standard input, whose mode is restored however the process exits."""

    limits = LIMITS

    def __init__(self) -> None:
        self._saved: list[Any] | None = None

    def link_target(self, path: str) -> str:
        return os.readlink(path) if os.path.islink(path) else ""

    def has_terminal(self) -> bool:
        return os.isatty(STDIN)

    @contextlib.contextmanager
    def raw_terminal(self, on_size: Callable[[int, int], None]) -> Iterator[None]:
        def report_size() -> None:
            with contextlib.suppress(OSError):  # the terminal has hung up
                on_size(*os.get_terminal_size(STDIN))

        loop = asyncio.get_running_loop()
        self._saved = termios.tcgetattr(STDIN)
        try:
            tty.setraw(STDIN, termios.TCSANOW)  # keeps what was typed ahead
            loop.add_signal_handler(signal.SIGWINCH, report_size)
            report_size()
            yield
        finally:
            loop.remove_signal_handler(signal.SIGWINCH)
            self._restore()

    def _restore(self) -> None:
        if self._saved is not None:
            with contextlib.suppress(termios.error):  # the terminal has hung up
                termios.tcsetattr(STDIN, termios.TCSANOW, self._saved)
            self._saved = None

    def on_signal(self, number: int, frame: object = None) -> NoReturn:
        """Exit immediately, also during a blocking read or write.  No output is buffered."""
        self._restore()
        if number not in (signal.SIGINT, signal.SIGPIPE):  # podwire has exit codes for these
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
        os._exit(128 + number)


class _Output:
    """An unbuffered standard stream; a write blocks while the reader is slow."""

    def __init__(self, descriptor: int, terminal: _Terminal) -> None:
        self._descriptor = descriptor
        self._terminal = terminal

    def write(self, data: bytes) -> None:
        left = memoryview(data)
        while left:
            try:
                left = left[os.write(self._descriptor, left) :]
            except BlockingIOError:
                select.select([], [self._descriptor], [])
            except BrokenPipeError:
                self._terminal.on_signal(signal.SIGPIPE)

    async def drain(self) -> None:
        await asyncio.sleep(0)


class _HostFiles:
    def read(self, path: str) -> bytes:
        with open(path, "rb") as file:
            data = file.read(MAX_INPUT_BYTES + 1)
        if len(data) > MAX_INPUT_BYTES:
            raise OSError(errno.EFBIG, f"larger than {MAX_INPUT_BYTES >> 20} MiB", path)
        return data

    def read_part(self, path: str, offset: int, size: int) -> bytes:
        with open(path, "rb") as file:
            file.seek(offset)
            return file.read(size)

    def write(self, path: str, data: bytes, *, append: bool = False) -> None:
        """Write through links; without ``append`` a new file is a kubeconfig, and so private."""
        mode, permissions = ("ab", 0o666) if append else ("wb", 0o600)
        with open(path, mode, opener=lambda name, flags: os.open(name, flags, permissions)) as file:
            file.write(data)

    def size(self, path: str) -> int:
        return os.path.getsize(path)

    def mode_of(self, path: str) -> int:
        return stat.S_IMODE(os.stat(path).st_mode)

    def make_dir(self, path: str) -> None:
        os.mkdir(path, 0o755)

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def is_dir(self, path: str) -> bool:
        return os.path.isdir(path)

    def exists(self, path: str) -> bool:
        return os.path.exists(path)


class _GuardedNetwork(HostNetwork):
    """The host's network, whose servers have the peer UID check."""

    def __init__(self, guard: PeerUidCheck) -> None:
        self._guard = guard

    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        *,
        family: int = 0,
        backlog: int = 100,
    ) -> Any:
        if not 0 <= port <= MAX_PORT:
            raise OSError(errno.EINVAL, f"invalid port {port}")
        address, *_ = await self.getaddrinfo(host or "0.0.0.0", family=family)
        listener = self._guard.listen(address, port, "kubectl")
        server: Any = await self.loop.create_server(factory, sock=listener, backlog=backlog)
        server.address = listener.getsockname()[:2]
        return server


class _HostMachine:
    """The host as kubectl's ``Machine``."""

    tools = MODERN.tools
    send_prompt = None
    # Paths stay relative, as the user typed them.
    cwd = ""

    def __init__(
        self, environment: Mapping[str, str], terminal: _Terminal, *, is_open: bool = False
    ) -> None:
        self.env = environment
        self.network = _GuardedNetwork(PeerUidCheck(is_open=is_open))
        self.files = _HostFiles()
        self.clock = real_clock()
        self.rng = real_rng()
        self.stdout = _Output(STDOUT, terminal)
        self.stderr = _Output(STDERR, terminal)

    def out(self, text: str) -> None:
        self.stdout.write(text.encode("utf-8", "surrogateescape"))

    def err(self, text: str) -> None:
        self.stderr.write(text.encode("utf-8", "surrogateescape"))

    def path(self, name: str) -> str:
        return name

    async def read(self) -> bytes:
        """Read standard input, only on demand: a shell loop may want the rest of it."""
        if sys.stdin is None:  # it was closed, and its number may have been reused
            return b""
        # Regular files and /dev/null cannot be polled, and never block.
        with contextlib.suppress(PermissionError):
            await until_readable(STDIN)
        return os.read(STDIN, READ_BYTES)

    async def edit(self, program: str, name: str, data: bytes | None) -> bytes:
        if editor := self.env.get("KUBE_EDITOR"):
            os.environ["VISUAL"] = editor
        # The editor handles Ctrl-C while it runs; unlike SIG_IGN, a handler is not inherited.
        handler = signal.signal(signal.SIGINT, lambda *_: None)
        try:
            edited = edit_text(program, name, data)
        finally:
            signal.signal(signal.SIGINT, handler)
        if edited is None:
            raise UsageError("the editor failed, so nothing was changed; set KUBE_EDITOR or EDITOR")
        return edited


async def _download(address: str) -> bytes:
    """Return the manifest at a URL; raise UsageError."""
    data = bytearray()
    try:
        async with (
            aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=ssl.create_default_context()),
                timeout=aiohttp.ClientTimeout(total=DOWNLOAD_TIMEOUT_S),
            ) as session,
            session.get(address, proxy=_proxy_for(address)) as response,
        ):
            if response.status != HTTPStatus.OK:
                raise UsageError(
                    f'unable to read URL "{address}", server reported {response.status} '
                    f"{response.reason}, status code={response.status}"
                )
            async for part in response.content.iter_any():
                data += part
                if len(data) > MAX_INPUT_BYTES:
                    raise UsageError(f'"{address}" is larger than {MAX_INPUT_BYTES >> 20} MiB')
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise UsageError(f'Get "{address}": {str(error) or "timed out"}') from None
    return bytes(data)


def _proxy_for(address: str) -> str | None:
    """Apply ``https_proxy`` and the like; aiohttp's ``trust_env`` would also send ~/.netrc."""
    url = urlsplit(address)
    host = url.hostname or ""
    if host == "localhost" or host.startswith("127.") or proxy_bypass(host):
        return None
    return getproxies().get(url.scheme)
