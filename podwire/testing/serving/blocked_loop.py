"""Calls a plain function of ``serve`` on the event loop, and limits how long it may wait there.

No timer fires while it waits, so its sleeps, joins and waits for locks check the limits themselves.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network.plain_sockets import PlainSocket

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance

LOG: Final = logging.getLogger("podwire")
# A function that still waits this long after it was seen to listen on its port is assumed to wait
# for its own server, which can accept nothing meanwhile.  A wait checks the limits this often.
LISTENING_S: Final = 5.0
ON_THE_LOOP: Final = (
    "With port=, a plain function runs on the event loop. Instead of one that calls asyncio.run, "
    "web.run_app or uvicorn.run, pass the coroutine function or the application. For one that "
    "blocks, omit port=, or pass 'lambda: asyncio.to_thread(main)'."
)


class LoopCall:
    """One call of a function, which draws a warning after ``slow_s``, and fails at ``limit_s``."""

    def __init__(
        self,
        instance: Instance,
        function: Any,
        port: int | None,
        slow_s: float,
        limit_s: float,
        advice: str = ON_THE_LOOP,
    ) -> None:
        self._instance, self._function, self._port = instance, function, port
        self._slow_s, self._limit_s = slow_s, limit_s
        self._advice = advice
        self._began = time.monotonic()
        # The sum of the expired timeouts: without threads, they do not advance virtual time.
        self._expired_s = 0.0
        self._listening_since: float | None = None
        self._has_warned = False

    def run(self) -> Any:
        """Return the function's result; its waits raise UsageError at a limit."""
        self._instance.wait_on_loop = self._wait
        try:
            with PatchSet({"time: sleep": self._sleep}, redirect_builtins=True).installed():
                return self._function()
        except RuntimeError as error:
            error.add_note(self._advice)
            raise
        finally:
            self._instance.wait_on_loop = None

    def _sleep(self, original: Hook, seconds: float) -> None:
        if asyncio._get_running_loop() is not self._instance.loop:
            original(seconds)
            return
        self._check_duration(seconds)
        if self._instance.threads or self._is_listening():
            self._wait(original, seconds)
        else:
            original(seconds)

    def _wait(self, attempt: Callable[[float], object], timeout: float | None) -> bool:
        """Call ``attempt`` with short timeouts, and return whether it succeeded in ``timeout``."""
        # An attempt may wait for a lock itself, and a join takes an error there for its success.
        outer, self._instance.wait_on_loop = self._instance.wait_on_loop, None
        try:
            while True:
                step_s = min(LISTENING_S, self._limit_s, math.inf if timeout is None else timeout)
                if attempt(step_s):
                    return True
                self._expired_s += step_s
                self._check_duration(0)
                self._check_listening()
                if timeout is not None and (timeout := timeout - step_s) <= 0:
                    return False
        finally:
            self._instance.wait_on_loop = outer

    def _check_duration(self, ahead_s: float) -> None:
        waited_s = max(time.monotonic() - self._began, self._expired_s) + ahead_s
        if waited_s > self._limit_s:
            raise UsageError(f"{self._function!r} does not return. {self._advice}")
        if waited_s > self._slow_s and not self._has_warned:
            self._has_warned = True
            LOG.warning("%r blocks the event loop. %s", self._function, self._advice)

    def _check_listening(self) -> None:
        if not self._is_listening():
            self._listening_since = None
        elif self._listening_since is None:
            self._listening_since = time.monotonic()
        elif time.monotonic() - self._listening_since >= LISTENING_S:
            problem = f"listens on port {self._port}, but does not return"
            raise UsageError(f"{self._function!r} {problem}. {self._advice}")

    def _is_listening(self) -> bool:
        return any(
            isinstance(each, PlainSocket) and each.server and each.sockname[1] == self._port
            for each in list(self._instance.sockets)
        )
