"""Logs denied requests, and remembers the latest ones for the reports of failed tests."""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core.defaults import UNAUTHENTICATED
from podwire.agents.apiserver.rbac.core.nodes import UNRELATED
from podwire.emulator.base.notices import Notices
from podwire.emulator.base.traceback_log import record_denial

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.rbac.core.attributes import Attributes
    from podwire.emulator.kube.apimachinery.objects import Object

# Different denials; a program that lacks a whole role causes about ten.
MAX_DENIALS: Final = 64
# A denial that repeats is logged again after this time.
REPEAT_S: Final = 60.0


class Denials:
    """The latest denials, each once; ``now`` returns Unix seconds."""

    def __init__(self, log: logging.Logger, now: Callable[[], float]) -> None:
        self._log, self._now = log, now
        self._notices = Notices()
        # By user and request, the latest last: when it was denied, and when it was logged.
        self._times: dict[tuple[str, Attributes], tuple[float, float]] = {}

    def add(self, user: UserInfo, attributes: Attributes, reason: str) -> None:
        """Record a denial, except for an anonymous user or a kubelet's unrelated object."""
        from podwire.agents.apiserver.rbac.core.remedies import is_component

        if UNAUTHENTICATED in user.groups or reason.startswith(UNRELATED):
            return
        key = (user.name, attributes._replace(name="", fields=""))
        text = f'User "{user.name}" cannot {attributes.what}'
        if is_component(user.name):
            record_denial(text)
        now = self._now()
        _, logged_at = self._times.pop(key, (now, -math.inf))
        if now >= logged_at + REPEAT_S:
            logged_at = now
            line = text.encode("unicode_escape").decode()  # a path can contain a line break
            self._notices.log_event(self._log, "request denied", line, logging.WARNING)
        if len(self._times) >= MAX_DENIALS:
            del self._times[next(iter(self._times))]
        self._times[key] = (now, logged_at)

    def document(self) -> Object:
        """Return the response for ``DENIALS_PATH``."""
        from podwire.agents.apiserver.rbac.core.remedies import granting_commands

        items = [
            {
                "time": time,
                "message": f'User "{user}" cannot {attributes.what}',
                "commands": granting_commands(user, attributes),
            }
            for (user, attributes), (time, _) in self._times.items()
        ]
        return {"items": items}
