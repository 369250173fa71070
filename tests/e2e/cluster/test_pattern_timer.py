"""The regular expression timer in a process that is exiting."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.e2e
PROGRAM = """
import sys, time
from podwire.emulator.base.patterns import Pattern

class Slow:
    def __del__(self, now=time.process_time):
        began = now()
        while now() < began + 0.3:
            pass

Pattern("a").search("b")
sys.modules["slow"] = Slow()  # deleted when the interpreter has ended
"""


def test_the_timer_does_not_kill_a_process_that_exits_slowly() -> None:
    subprocess.run((sys.executable, "-c", PROGRAM), check=True)
