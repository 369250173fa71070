"""Reads and writes tar archives as streams, so their size is unlimited.

``tarfile`` needs blocking files, which an event loop cannot use; it only encodes and parses the
headers.
"""

from __future__ import annotations

import tarfile
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

BLOCK_BYTES: Final = tarfile.BLOCKSIZE
# A long name, or the extended header of a member.
MAX_HEADER_BYTES: Final = 64 * 1024
# Members that describe the next one.
_HEADERS: Final = (
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
)
_WITHOUT_DATA: Final = frozenset(tarfile.SUPPORTED_TYPES) - {
    *tarfile.REGULAR_TYPES,
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
}


def padding(size: int) -> int:
    """The bytes that fill up a member's last block."""
    return -size % BLOCK_BYTES


def end_of_archive(size: int) -> bytes:
    """Two empty blocks, and what fills up the last record of an archive of so many bytes."""
    end = 2 * BLOCK_BYTES
    return bytes(end + -(size + end) % tarfile.RECORDSIZE)


class ArchiveReader:
    """The members of an archive that arrives in pieces."""

    def __init__(self, pieces: AsyncIterator[bytes]) -> None:
        self._pieces = pieces
        self._buffer = bytearray()
        # What is left of the current member, and its padding.
        self._left = self._padding = 0

    async def members(self) -> AsyncIterator[tarfile.TarInfo]:
        """Yield each member; ``content`` then has its data.  TarError if it is no archive.

        Raises UsageError for sparse files, which may have any size in a small archive.
        """
        long_name, records = "", dict[str, str]()
        while True:
            async for _ in self.content():
                pass
            block = await self._exactly(BLOCK_BYTES)
            if not any(block):
                # What fills up the last record.
                async for _ in self._pieces:
                    pass
                return
            info = tarfile.TarInfo.frombuf(block, "utf-8", "surrogateescape")
            if info.type in _WITHOUT_DATA:
                info.size = 0
            self._left = info.size
            self._padding = padding(info.size)
            if info.type in _HEADERS:
                if info.size > MAX_HEADER_BYTES:
                    raise tarfile.HeaderError("too long")
                data = b"".join([part async for part in self.content()])
                if info.type == tarfile.GNUTYPE_LONGNAME:
                    long_name = data.rstrip(b"\0").decode("utf-8", "surrogateescape")
                elif info.type == tarfile.XHDTYPE:
                    records = _records(data)
                continue
            info.name = long_name or records.get("path", info.name)
            if info.type == tarfile.GNUTYPE_SPARSE or any("GNU.sparse." in key for key in records):
                raise UsageError(f"{info.name}: sparse files are not supported")
            if "size" in records:
                info.size = self._left = int(records["size"])
                self._padding = padding(info.size)
            long_name, records = "", {}
            yield info

    async def content(self) -> AsyncIterator[bytes]:
        """Yield the data of the current member that have not been read."""
        while self._left:
            if not self._buffer:
                await self._more()
            data = bytes(self._buffer[: self._left])
            del self._buffer[: len(data)]
            self._left -= len(data)
            if not self._left:
                await self._exactly(self._padding)
            yield data

    async def _exactly(self, size: int) -> bytes:
        while len(self._buffer) < size:
            await self._more()
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data

    async def _more(self) -> None:
        try:
            self._buffer += await anext(self._pieces)
        except StopAsyncIteration:
            raise tarfile.ReadError("unexpected end of data") from None


def _records(data: bytes) -> dict[str, str]:
    """The records of an extended header: ``LENGTH KEY=VALUE`` and a line end each."""
    found: dict[str, str] = {}
    while data:
        length, _, _ = data.partition(b" ")
        record, data = data[: int(length)], data[int(length) :]
        if not record.endswith(b"\n"):
            raise tarfile.HeaderError("invalid extended header")
        key, _, value = record[len(length) + 1 : -1].partition(b"=")
        found[key.decode("utf-8", "replace")] = value.decode("utf-8", "surrogateescape")
    return found
