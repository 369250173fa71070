"""Runs work concurrently in a forked process."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from podwire.cluster.supervisor.zygote import fork
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.waits import until_readable

if TYPE_CHECKING:
    from collections.abc import Callable


class Helper:
    """A forked process that does one piece of work and exits."""

    def __init__(self, work: Callable[[], object]) -> None:
        """Fork and start ``work``; raises PodwireError if no process can be forked."""
        self._errors, writable = os.pipe()
        try:
            self._pid = fork()
        except PodwireError:
            os.close(self._errors)
            os.close(writable)
            raise
        if self._pid == 0:
            _do(work, writable)
        os.close(writable)
        self._is_finished = False

    def finish(self) -> None:
        """Wait for the end; raises the UsageError of the work, PodwireError if it failed.

        Called again it does nothing.
        """
        if self._is_finished:
            return
        self._is_finished = True
        with open(self._errors) as errors:
            failure = errors.read()
        _, status = os.waitpid(self._pid, 0)
        if failure:
            raise UsageError(failure)
        if status:
            from podwire.emulator.host.watched_process import how_ended

            how = how_ended(os.waitstatus_to_exitcode(status))
            raise PodwireError(f"a helper process exited unexpectedly ({how})")

    async def done(self) -> None:
        """Like ``finish``, without blocking the event loop."""
        try:
            await until_readable(self._errors)
        finally:
            self.finish()


def _do(work: Callable[[], object], errors: int) -> None:
    status = 1
    try:
        work()
        status = 0
    except UsageError as error:
        os.write(errors, str(error).encode())
    except Exception:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(status)
