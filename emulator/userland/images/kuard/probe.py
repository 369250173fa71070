"""The paths ``/healthy`` and ``/ready`` of kuard, which fail on request."""

from __future__ import annotations

from collections import deque
from typing import Any, Final, NamedTuple

from podwire.emulator.base.text.phrases import counted

MAX_HISTORY: Final = 20


class _Call(NamedTuple):
    number: int
    when_s: float
    status: int


class Probe:
    """``fail_next`` requests fail, all of them if it is negative."""

    def __init__(self, fail_next: int = 0) -> None:
        self.fail_next = fail_next
        self._calls: deque[_Call] = deque(maxlen=MAX_HISTORY)
        self._count = 0

    def call(self, now_s: float) -> tuple[int, str]:
        """The status and text for a request."""
        status, text = 200, "ok"
        if self.fail_next > 0:
            self.fail_next -= 1
            status, text = 500, f"fail, {self.fail_next} left"
        elif self.fail_next < 0:
            status, text = 500, "fail, permanent"
        self._count += 1
        self._calls.append(_Call(self._count, now_s, status))
        return status, text

    def show(self, path: str, now_s: float) -> dict[str, Any]:
        """What the page shows, newest request first."""
        return {
            "probePath": path,
            "failNext": self.fail_next,
            "history": [
                {
                    "id": call.number,
                    "when": _clock(call.when_s),
                    "relWhen": _ago(now_s - call.when_s),
                    "code": call.status,
                }
                for call in reversed(self._calls)
            ],
        }


def _clock(epoch_s: float) -> str:
    minutes, seconds = divmod(int(epoch_s) % 86400, 60)
    return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"


def _ago(seconds: float) -> str:
    if seconds < 1:
        return "now"
    if seconds < 60:
        return f"{counted(int(seconds), 'second')} ago"
    minutes = int(seconds / 60)
    return f"{counted(minutes, 'minute')} ago"
