"""This program is ``podwire`` on a machine with a bad disk and clock.

All processes of a cluster are forks of the one that starts it.  Two files next to PODWIRE_HOME
define the current faults: ``HOME.sync`` how many seconds each sync takes, and ``HOME.clock`` how
many seconds the wall clock is off, for all later readings.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

SYNC: Final = ".sync"
CLOCK: Final = ".clock"


def _number(path: str) -> float:
    try:
        with open(path) as file:
            return float(file.read())
    except OSError, ValueError:
        return 0.0


def break_machine(home: Path) -> None:
    """From now on, let this process and its forks obey the two files."""
    slow, wrong = f"{home}{SYNC}", f"{home}{CLOCK}"
    real_time = time.time

    def slowed(sync: Callable[[int], None]) -> Callable[[int], None]:
        def wait_and_sync(descriptor: int) -> None:
            time.sleep(_number(slow))
            sync(descriptor)

        return wait_and_sync

    os.fsync, os.fdatasync = slowed(os.fsync), slowed(os.fdatasync)
    time.time = lambda: real_time() + _number(wrong)


if __name__ == "__main__":
    break_machine(Path(os.environ["PODWIRE_HOME"]))
    from podwire.command import main

    sys.exit(main())
