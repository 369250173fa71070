"""A transport on top of another one, as a base for those that change something."""

from __future__ import annotations

import asyncio
from typing import Any, cast


class Layer(asyncio.Transport, asyncio.Protocol):
    """The protocol of the transport ``below``, and the transport of the protocol ``above``."""

    below: asyncio.Transport

    def __init__(self, above: asyncio.BaseProtocol) -> None:
        super().__init__()
        self.above = cast("asyncio.Protocol", above)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.below = cast("asyncio.Transport", transport)
        self.above.connection_made(self)

    def data_received(self, data: bytes) -> None:
        self.above.data_received(data)

    def eof_received(self) -> bool | None:
        return self.above.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        # Without the reference cycle, a connection is freed without the garbage collector.
        above, self.above = self.above, asyncio.Protocol()
        above.connection_lost(exc)

    def pause_writing(self) -> None:
        self.above.pause_writing()

    def resume_writing(self) -> None:
        self.above.resume_writing()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self.above = cast("asyncio.Protocol", protocol)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self.above

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self.below.get_extra_info(name, default)

    def is_reading(self) -> bool:
        return self.below.is_reading()

    def pause_reading(self) -> None:
        self.below.pause_reading()

    def resume_reading(self) -> None:
        self.below.resume_reading()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.below.write(data)

    def get_write_buffer_size(self) -> int:
        return self.below.get_write_buffer_size()

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self.below.get_write_buffer_limits()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self.below.set_write_buffer_limits(high, low)

    def can_write_eof(self) -> bool:
        return self.below.can_write_eof()

    def write_eof(self) -> None:
        self.below.write_eof()

    def is_closing(self) -> bool:
        return self.below.is_closing()

    def close(self) -> None:
        self.below.close()

    def abort(self) -> None:
        self.below.abort()
