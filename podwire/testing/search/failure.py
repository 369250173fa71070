"""Describes a test's failure so that it is recognized in another checkout, and after edits."""

from __future__ import annotations

import linecache
import os
import traceback
from typing import Final, NamedTuple

from podwire.testing.instances.errors import is_users
from podwire.testing.search.core.steps import normalized

# A longer line of source code is cut.
MAX_CODE_LENGTH: Final = 200


class Failure(NamedTuple):
    """The type of an exception and, if it has one, its innermost line in the user's code."""

    type: str
    # The name of the file, without the directory, which differs between checkouts.
    file: str = ""
    # Only for the reader, because any edit above the line changes its number.
    line: int = 0
    function: str = ""
    # The text of the line.
    code: str = ""

    @classmethod
    def of(cls, error: BaseException) -> Failure:
        """Describe an exception that has been raised, or the first one of a group."""
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        name = type(error).__qualname__
        for frame, line in reversed([*traceback.walk_tb(error.__traceback__)]):
            path = frame.f_code.co_filename
            if is_users(path):
                code = linecache.getline(path, line or 0).strip()[:MAX_CODE_LENGTH]
                return cls(name, os.path.basename(path), line or 0, frame.f_code.co_name, code)
        return cls(name)

    def matches(self, other: Failure) -> bool:
        """Return whether both are the same failure, even if its line has moved."""
        return self._identity() == other._identity()

    def _identity(self) -> tuple[str, ...]:
        return self.type, self.file, self.function, normalized(self.code)

    def __str__(self) -> str:
        if not self.file:
            return self.type
        return f"{self.type} at {self.file}:{self.line} in {self.function}"
