"""Python warnings for the user, who filters them like any others.

A warning is allowed only if the result is right without it.  Otherwise, raise.
"""

from __future__ import annotations

import contextlib
import sys
import warnings
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.warning_filters import IN_CLUSTER

if TYPE_CHECKING:
    from collections.abc import Generator

# Of one call; further warnings are dropped.
MAX_DEFERRED: Final = 1000

_DEFERRED: Final[ContextVar[list[str] | None]] = ContextVar("deferred_warnings", default=None)


class PodwireWarning(RuntimeWarning, UserWarning):
    """The category of all warnings of Podwire.

    Python's warning filters apply, so ``-W error`` raises them.  With pytest,
    ``-W default::podwire.PodwireWarning`` after that only shows them.
    """


def issue_warning(
    text: str, category: type[PodwireWarning] = PodwireWarning, *, stacklevel: int = 0
) -> None:
    """Issue a warning, which raises if the user's filters say so.

    ``stacklevel`` selects the reported line, as in ``warnings.warn``.  By default there is none,
    because a line of Podwire would not explain the cause.
    """
    frame = sys._getframe()
    for _ in range(stacklevel):
        frame = frame.f_back or frame
    file, line = frame.f_code.co_filename, frame.f_lineno if stacklevel else 0
    module = frame.f_globals.get("__name__", "<string>")
    registry = frame.f_globals.setdefault("__warningregistry__", {})
    # The warning is meant for the user, whose filters apply even if the cluster issues it.
    token = IN_CLUSTER.set(False)
    try:
        warnings.warn_explicit(text, category, file, line, module, registry)
    finally:
        IN_CLUSTER.reset(token)


def defer_warning(text: str) -> None:
    """Keep a warning for the enclosing ``deferred_warnings``; outside such a block, drop it."""
    if (texts := _DEFERRED.get()) is not None and len(texts) < MAX_DEFERRED:
        texts.append(text)


@contextlib.contextmanager
def deferred_warnings() -> Generator[None]:
    """Issue the warnings of ``defer_warning`` afterwards, so that none cuts the work short.

    If the block raises, they become notes of its exception.
    """
    texts: list[str] = []
    token = _DEFERRED.set(texts)
    try:
        yield
    except Exception as error:
        for text in texts:
            error.add_note(f"Warning: {text}")
        raise
    finally:
        _DEFERRED.reset(token)
    for text in texts:
        issue_warning(text)
