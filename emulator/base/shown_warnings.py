"""The only way in which Podwire issues a Python warning.

A program that runs with ``-W error`` must survive a release that adds a warning, so an "error"
filter shows the warning instead of raising it.  All other filters have their usual effect.
"""

from __future__ import annotations

import enum
import sys
import warnings

from podwire.emulator.base.warning_filters import IN_CLUSTER


class Raisable(enum.Enum):
    """The released warnings that an "error" filter raises.  Do not add any.

    Each reports a test that checks nothing, and users rely on the filter to fail that test.
    """

    UNUSED_BLOCK = "a fault or another block that no `with` has entered"
    ASSERTED_FAILURE = "an `assert` on a failed result, which is always true"


def show_warning(
    text: str, category: type[Warning], *, stacklevel: int = 0, raisable: Raisable | None = None
) -> None:
    """Issue a warning that no filter raises, unless it is ``raisable``.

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
    except category as warning:
        if raisable is not None:
            raise
        warnings.showwarning(warning, category, file, line)
    finally:
        IN_CLUSTER.reset(token)
