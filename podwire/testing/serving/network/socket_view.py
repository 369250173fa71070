"""What ``transport.get_extra_info("socket")`` returns for a socket in a pod."""

from __future__ import annotations

import functools
import os
import socket
from typing import TYPE_CHECKING, Any

from podwire.emulator.base import linux
from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.serving.network.options import (
    NODELAY,
    Option,
    check_range,
    check_readable,
    check_setting,
    in_format,
    normalized,
    visible_value,
)
from podwire.testing.serving.network.pod import PROTOCOLS

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping


@functools.cache
def _idle_descriptor() -> int:
    # The other end stays open.  A pipe of a pod would be closed with it, and become readable.
    return outside_pods().run(os.pipe)[0]


class SocketView:
    """The addresses and options of an emulated socket, with the methods of a real one."""

    def __init__(
        self,
        kind: socket.SocketKind,
        local: tuple[str, int],
        peer: tuple[str, int] | None = None,
        is_idle: Callable[[], bool] = lambda: True,
        on_option: Callable[[], None] = lambda: None,
    ) -> None:
        self.family = socket.AF_INET6 if ":" in local[0] else socket.AF_INET
        self.type = kind
        self.proto = PROTOCOLS[kind]
        self._local = local
        self._peer = peer
        self._is_idle = is_idle
        self._on_option = on_option
        self.is_closed = False
        self.options: dict[Option, Any] = {(socket.SOL_SOCKET, socket.SO_TYPE): kind}
        if kind == socket.SOCK_STREAM:
            self.options[NODELAY] = 1  # asyncio sets it

    def fileno(self) -> int:
        """Return a descriptor that is never readable, or -1 unless the connection is idle.

        Connection pools poll it to decide whether they can reuse the connection.
        """
        return _idle_descriptor() if self._is_idle() else -1

    def getsockname(self) -> tuple[str, int]:
        """Return the address in the pod."""
        return self._local

    def getpeername(self) -> tuple[str, int]:
        """Return the address of the peer."""
        if self._peer is None:
            raise linux.error(linux.ENOTCONN)
        return self._peer

    def gettimeout(self) -> float:
        """Return 0: asyncio's sockets never block."""
        return 0.0

    def _check_open(self) -> None:
        if self.is_closed:
            raise linux.error(linux.EBADF)

    def setsockopt(self, level: int, option: int, value: Any) -> None:
        """Set an option."""
        self._check_open()
        if (instance := CURRENT.get()) is not None:
            check_range((level, option), value)
            check_setting(instance, level, option, value, self.type)
        self.apply_options({(level, option): normalized(value)})

    def apply_options(self, values: Mapping[Option, Any]) -> None:
        """Set options that have been checked."""
        self.options.update(values)
        self._on_option()

    def getsockopt(self, level: int, option: int, size: int = 0) -> Any:
        """Return the value that was set, or the default."""
        self._check_open()
        if (instance := CURRENT.get()) is not None:
            check_readable(instance, level, option)
        return in_format(visible_value(self.options, (level, option)), size)
