"""Shortens the values that errors quote from a cluster file, which may have any length."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Generator

# Characters of a quoted string or a word that is shown in full; a DNS name has up to 253.
MAX_VALUE_LENGTH: Final = 300
# Characters that remain at each end of a longer one.
_SHOWN: Final = 30
# Characters of a message, which may also quote a long list, or a key with spaces.
MAX_MESSAGE_LENGTH: Final = 2000
_VALUE: Final = r"""(?<![\w\\])(['"])(?:\\.|(?!\1)[^\\])*+\1|\S+"""


@contextlib.contextmanager
def short_errors() -> Generator[None]:
    """Shorten the message of a UsageError that the block raises."""
    try:
        yield
    except UsageError as error:
        message = re.sub(_VALUE, lambda value: _shortened(value[0]), str(error))
        if len(message) > MAX_MESSAGE_LENGTH:
            message = _without_middle(message, MAX_MESSAGE_LENGTH // 4)
        error.args = (message,)
        raise


def _shortened(value: str) -> str:
    return _without_middle(value, _SHOWN) if len(value) > MAX_VALUE_LENGTH else value


def _without_middle(text: str, shown: int) -> str:
    return f"{text[:shown]}...{text[-shown:]}"
