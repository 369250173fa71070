"""A container's health check: queries whether its component is ready.

    python3 -m podwire.healthcheck

It runs often, so it imports nothing else of Podwire.  The component responds on the unix socket
``$PODWIRE_HEALTH`` when it is ready (emulator/host/sockets/health.py).

An engine checks at a fixed interval, which must be short because other components wait for the
first response.  Later checks block for a long time, so that they cost almost nothing.
"""

from __future__ import annotations

import os
import socket
import sys
import time
from typing import Final

VARIABLE: Final = "PODWIRE_HEALTH"
# A component starts in a second, or in some on a busy machine, and then answers in milliseconds.
WAIT_S: Final = 10.0
POLL_S: Final = 0.1
FIRST_RESPONSE: Final = b"ready"
LATER_RESPONSE: Final = b"still ready"
# Less than the timeout of the check in compose.yaml.
PAUSE: Final = ("sleep", "20")


def main() -> int:
    """Return 0 if the component is ready, else 1; print why."""
    path = os.environ.get(VARIABLE)
    if not path:
        print(f"{VARIABLE} is not set: it must name the component's health check socket")
        return 1
    answer = ask(path, time.monotonic() + WAIT_S)
    print(
        answer.decode() or f"not ready, or overloaded: no response within {WAIT_S:.0f} s",
        flush=True,
    )
    if answer == LATER_RESPONSE:
        os.execvp(PAUSE[0], PAUSE)
    return 0 if answer else 1


def ask(path: str, deadline: float) -> bytes:
    """What the component at this socket answers until the deadline; empty if nothing."""
    while (left := deadline - time.monotonic()) > 0:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(left)
            try:
                connection.connect(path)
                if answer := connection.recv(64):
                    return answer
            except OSError:  # it does not listen yet
                pass
        time.sleep(min(POLL_S, left))
    return b""


if __name__ == "__main__":
    sys.exit(main())
