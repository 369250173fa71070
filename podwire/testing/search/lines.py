"""Reports the lines that the code under test runs; only the workers of a search do this.

``sys.monitoring`` watches only the functions under test, so other code keeps its speed.
"""

from __future__ import annotations

import functools
import sys
import threading
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.sim.host import current_host
from podwire.testing.instances.errors import is_users
from podwire.testing.instances.instance import CURRENT
from podwire.testing.labels import LISTENERS

if TYPE_CHECKING:
    from collections.abc import Iterable
    from types import CodeType


# The IDs of ``sys.monitoring`` that Python has not assigned to debuggers, coverage tools,
# profilers and optimizers.
TOOL_IDS: Final = (4, 3)
# How the paths of the installed packages that guide the search begin.
_PACKAGES: Final[list[str]] = []


def watch(packages: Iterable[str] = ()) -> None:
    """Pass each line to the ``LISTENERS``, until this process ends.

    These are the lines of the user's code, and of the files whose paths begin with ``packages``.
    """
    _PACKAGES[:] = packages
    _is_watched.cache_clear()
    # A coverage tool cannot save what it sees in a fork.
    sys.settrace(None)
    threading.settrace(None)
    _monitor()


@functools.lru_cache(maxsize=4096)
def _is_watched(filename: str) -> bool:
    return is_users(filename) or filename.startswith(tuple(_PACKAGES))


def _monitor() -> None:
    """Enable line events for each function of the user's code, when it first runs."""
    monitoring = sys.monitoring
    free_ids = [tool_id for tool_id in TOOL_IDS if monitoring.get_tool(tool_id) is None]
    tool = free_ids[0]

    def on_start(code: CodeType, _: int) -> object:
        if _is_watched(code.co_filename):
            monitoring.set_local_events(tool, code, monitoring.events.LINE)
        return monitoring.DISABLE

    def on_line_of_any_caller(code: CodeType, line: int) -> None:
        # Podwire itself may use the package, as it does aiohttp.
        if CURRENT.get(not current_host.get(None)) or is_users(code.co_filename):
            _on_line(code, line)

    on_line = on_line_of_any_caller if _PACKAGES else _on_line
    monitoring.use_tool_id(tool, "podwire")
    monitoring.register_callback(tool, monitoring.events.PY_START, on_start)
    monitoring.register_callback(tool, monitoring.events.LINE, on_line)
    monitoring.set_events(tool, monitoring.events.PY_START)


def _on_line(code: CodeType, line: int) -> None:
    for listener in LISTENERS:
        listener((code.co_filename, line))
