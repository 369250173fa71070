"""Distinguishes a container that is busy with a long start from one that is stuck.

A pod's status is the same for a database migration and for an endless wait, so the container's
behavior decides.  Its output counts as progress, unless the container keeps repeating a failed
call, or its last line reads like a retry ("waiting", "not ready", an error).  So a long migration
that logs its steps is only a note, and so are the pods that wait for it.  A container that is
silent for two minutes is ``pod-stuck``.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.services.activity import (
    failed_calls,
    failing_container,
    may_listen,
    persists,
)
from podwire.emulator.kube.apimachinery.objects import is_true

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object

# A start that makes no progress for this long is a fault.
MAX_START_S: Final = 120.0
# A pod that is unready, or overdue for deletion, for this long is at least a note.
STUCK_AFTER_S: Final = 20.0
# What retry loops print.  One that waits for a file or an HTTP status has no failed call.
_RETRYING: Final = re.compile(
    r"\b((?<!please )a?wait(ing)?|retry(ing)?|attempt|again|sleeping|polling|yet|missing"
    r"|unavailable|unreachable|refused|denied"
    r"|not (ready|found|available|up)|no such|cannot|can't|could not|unable to|timed out"
    r"|(?<!\d )(error|failed)(?![:=] ?0\b)|100% packet loss)\b",
    re.IGNORECASE,
)


def is_working(pod: Object, evidence: Evidence) -> bool:
    """Return whether the container for which a pod waits shows that it makes progress."""
    container = failing_container(pod, evidence)
    if container is None:
        return False
    if is_true(pod, "Initialized") and may_listen(pod, container, evidence):
        # The output of a server may only be the log of its failing probes.
        return False
    if container["output_age_s"] > MAX_START_S:
        return False
    # A row of dots continues whatever the last words announced.
    unfinished = container["unfinished_line"]
    last_words = unfinished if any(map(str.isalpha, unfinished)) else container["last_line"]
    if _RETRYING.search(last_words):
        return False
    return not any(map(persists, failed_calls(pod, evidence)))
