"""Raises when the user's code would get the real date from ``date.today()`` in virtual time.

That method reads the system's clock instead of calling ``time.time``.
``sys.monitoring`` finds its callers.  It reports every other function and call only once for each
process, so they keep their speed.
"""

from __future__ import annotations

import atexit
import functools
import sys
import time
from datetime import date
from types import BuiltinFunctionType, CodeType
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.errors import is_users
from podwire.testing.simulation.membership import THREAD

# Debuggers, coverage tools, profilers, Hypothesis and our search use the lower IDs.
TOOL_ID: Final = 5
MESSAGE: Final = (
    "date.today() returns the real date in virtual time since Python 3.15: "
    "use datetime.now().date()"
)


@functools.cache
def watch_date_today() -> None:
    """Watch the calls in the user's code until the process exits."""
    monitoring = sys.monitoring
    if monitoring.get_tool(TOOL_ID) is not None:
        return

    def on_start(code: CodeType, _offset: int) -> object:
        # The generated constructor of a dataclass, which calls its default factories, has no file.
        if code.co_filename == "<string>" or is_users(code.co_filename):
            monitoring.set_local_events(TOOL_ID, code, monitoring.events.CALL)
        return monitoring.DISABLE

    def on_call(code: CodeType, _offset: int, function: object, _argument: object) -> object:
        if type(function) is not BuiltinFunctionType or function.__qualname__ != "date.today":
            # freezegun or a mock may have replaced the method only for now.
            return None if "today" in code.co_names else monitoring.DISABLE
        # With time-machine, the result can be right.
        if THREAD.simulation is not None and function() != date(*time.localtime()[:3]):
            raise UsageError(MESSAGE)
        return None

    monitoring.use_tool_id(TOOL_ID, "podwire dates")
    monitoring.register_callback(TOOL_ID, monitoring.events.PY_START, on_start)
    monitoring.register_callback(TOOL_ID, monitoring.events.CALL, on_call)
    monitoring.set_events(TOOL_ID, monitoring.events.PY_START)
    # Finalizers still run after Python has cleared this module's variables.
    atexit.register(monitoring.free_tool_id, TOOL_ID)
