"""kubectl's interface to the machine that it runs on: an emulated one, or the host."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable, Mapping
    from contextlib import AbstractContextManager

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.base.eras import Tools
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.userland.program_io import ByteSink


class Files(Protocol):
    """The part of a file system that kubectl uses."""

    def read(self, path: str) -> bytes: ...

    def read_part(self, path: str, offset: int, size: int) -> bytes: ...

    def write(self, path: str, data: bytes, *, append: bool = False) -> None: ...

    def size(self, path: str) -> int: ...

    def mode_of(self, path: str) -> int: ...

    def make_dir(self, path: str) -> None: ...

    def listdir(self, path: str) -> list[str]: ...

    def is_dir(self, path: str) -> bool: ...

    def exists(self, path: str) -> bool: ...


class Machine(Protocol):
    """The part of ``ShellContext`` that kubectl uses; the members are described there."""

    @property
    def network(self) -> AsyncioNetwork: ...

    @property
    def files(self) -> Files: ...

    @property
    def env(self) -> Mapping[str, str]: ...

    @property
    def cwd(self) -> str: ...

    @property
    def tools(self) -> Tools: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def rng(self) -> random.Random: ...

    @property
    def stdout(self) -> ByteSink: ...

    @property
    def stderr(self) -> ByteSink: ...

    @property
    def send_prompt(self) -> Callable[[str], Awaitable[None]] | None: ...

    @property
    def edit(self) -> Callable[[str, str, bytes | None], Awaitable[bytes | None]] | None: ...

    def out(self, text: str) -> None: ...

    def err(self, text: str) -> None: ...

    def path(self, name: str) -> str: ...

    async def read(self) -> bytes: ...


class Host(Protocol):
    """What the host has in addition: a real terminal, and symbolic links."""

    # Follows the error for an unknown command or flag, since the user may expect a real kubectl.
    limits: str

    def link_target(self, path: str) -> str:
        """Return the target of a symbolic link; empty for any other file."""

    def has_terminal(self) -> bool:
        """Return whether standard input is a terminal."""

    def raw_terminal(self, on_size: Callable[[int, int], None]) -> AbstractContextManager[None]:
        """Put the terminal in raw mode; report its columns and rows, now and when they change."""
