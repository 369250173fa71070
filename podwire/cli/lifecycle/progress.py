"""Shows the progress of ``podwire up``."""

from __future__ import annotations

import contextlib
import sys
import time
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

# Clusters up to this size start too quickly to need progress lines.
FEW_NODES: Final = 20
# Between two lines of a log.
LINE_EVERY_S: Final = 2.0
BAR_WIDTH: Final = 20
CLEAR_LINE: Final = "\r\x1b[K"


class Progress:
    """On stderr: a bar on a terminal, otherwise periodic lines for large clusters."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._has_bar = sys.stderr.isatty()
        self._is_over = False
        self._clock = clock
        self._line_at = clock() + LINE_EVERY_S

    def step(self, ready: int, nodes: int, waiting: str) -> None:
        """Show the fields of a ``Step``."""
        if self._is_over:
            return
        text = f"{ready}/{nodes} nodes ready" + (f", waiting for {waiting}" if waiting else "")
        if self._has_bar:
            filled = BAR_WIDTH * ready // max(nodes, 1)
            # What is wider than the terminal is cut: the next one clears a single line only.
            _write(f"{CLEAR_LINE}\x1b[?7l{'█' * filled:░<{BAR_WIDTH}} {text}\x1b[?7h")
        elif nodes > FEW_NODES and self._clock() >= self._line_at:
            self._line_at = self._clock() + LINE_EVERY_S
            _write(f"{text}\n")

    def finish(self) -> None:
        """Clear the line."""
        if self._has_bar and not self._is_over:
            _write(CLEAR_LINE)
        self._is_over = True


def _write(text: str) -> None:
    # A caller that does not read it still wants the cluster.
    with contextlib.suppress(OSError):
        print(text, end="", file=sys.stderr, flush=True)
