"""Converts between the arguments of ``lockf`` and ``fcntl`` and the ranges that they lock."""

from __future__ import annotations

import errno
import math
import os
import struct
import sys
from typing import Final, NamedTuple

# The fields of ``struct flock``, in the host's order.
if sys.platform == "darwin":
    _LAYOUT, _FIELDS = struct.Struct("qqihh"), ("start", "length", "pid", "kind", "whence")
else:
    _LAYOUT, _FIELDS = struct.Struct("hhqqi0q"), ("kind", "whence", "start", "length", "pid")
# ``fcntl`` rejects a longer argument.
MAX_ARGUMENT: Final = 1024


def os_error(number: int) -> OSError:
    """Return the exception of a system call that fails with this error number."""
    return OSError(number, os.strerror(number))


class Request(NamedTuple):
    """A ``struct flock``; ``kind`` is F_RDLCK, F_WRLCK or F_UNLCK."""

    kind: int
    whence: int = os.SEEK_SET
    start: int = 0
    length: int = 0
    pid: int = 0

    @classmethod
    def unpack(cls, data: bytes) -> Request:
        """Read the argument of ``fcntl``; programs often omit its last fields."""
        values = _LAYOUT.unpack_from(data.ljust(_LAYOUT.size, b"\0"))
        return cls(**dict(zip(_FIELDS, values, strict=True)))

    @classmethod
    def of_range(cls, kind: int, start: int, end: float) -> Request:
        """Return the request for an absolute range."""
        return cls(kind, os.SEEK_SET, start, 0 if end == math.inf else int(end) - start)

    def pack(self) -> bytes:
        """Return the argument of ``fcntl``."""
        return _LAYOUT.pack(*(getattr(self, name) for name in _FIELDS))

    def range_in(self, number: int) -> tuple[int, float]:
        """Return the absolute start and end in the file of a descriptor."""
        if self.whence == os.SEEK_SET:
            start = self.start
        elif self.whence == os.SEEK_CUR:
            start = self.start + os.lseek(number, 0, os.SEEK_CUR)
        elif self.whence == os.SEEK_END:
            start = self.start + os.fstat(number).st_size
        else:
            raise os_error(errno.EINVAL)
        first, end = sorted((start, start + self.length))
        if first < 0:
            raise os_error(errno.EINVAL)
        return first, end if self.length else math.inf
