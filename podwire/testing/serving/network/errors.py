"""The errors for network use that cannot go through the pod of served code."""

from __future__ import annotations

import logging
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.instance import rejection

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

LOG: Final = logging.getLogger("podwire")
RUN: Final = "start the program with run(), which puts a whole process into a pod"
# Of one instance; further problems are not reported.
MAX_REPORTS: Final = 1000
_REPORTED: Final[weakref.WeakKeyDictionary[Instance, set[str]]] = weakref.WeakKeyDictionary()


def owner_name(instance: Instance | None) -> str:
    """Name the owner of code or of a connection."""
    return "the test" if instance is None else f"pod {instance.namespace}/{instance.pod}"


def rejected(instance: Instance, what: str, alternative: str = "use asyncio") -> Exception:
    """Log and return the error for something that would bypass the pod.

    It is not an OSError, which applications treat as a network failure and retry or ignore.
    """
    advice = f"{alternative}, or {RUN}" if alternative else RUN
    text = f"served code in {owner_name(instance)} cannot use {what}: {advice}"
    LOG.error("%s", text)
    return rejection(UsageError(text))


def is_first_report(instance: Instance, problem: str) -> bool:
    """Return whether a problem of an instance is new, and remember it."""
    known = _REPORTED.setdefault(instance, set())
    if problem in known or len(known) >= MAX_REPORTS:
        return False
    known.add(problem)
    return True


def fail_once(instance: Instance, problem: str) -> None:
    """Fail the test for a difference from a real pod, where no caller could get the error."""
    if is_first_report(instance, problem):
        text = f"served code in {owner_name(instance)} {problem}"
        LOG.error("%s", text)
        instance.errors.add_rejection(UsageError(text))


def crossed(owner: Instance | None, user: Instance | None) -> Exception:
    """Log and return the error for a connection that is used outside the place that opened it."""
    text = (
        f"{owner_name(user)} cannot send on a connection that {owner_name(owner)} opened: "
        f"create the client in a start-up hook, in the lifespan, or in a factory that you pass "
        f"to serve(), or {RUN}"
    )
    LOG.error("%s", text)
    return rejection(UsageError(text))
