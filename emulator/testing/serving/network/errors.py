"""The errors for network use that cannot go through the pod of served code."""

from __future__ import annotations

import logging
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.testing.instances.instance import rejection

if TYPE_CHECKING:
    from podwire.emulator.testing.instances.instance import Instance

LOG: Final = logging.getLogger("podwire")
RUN: Final = "start the program with run(), which puts a whole process into a pod"
_WARNED: Final[weakref.WeakSet[Instance]] = weakref.WeakSet()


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


def warn_of_subprocess(instance: Instance) -> None:
    """Log, once for each instance, that a process that it starts is not in its pod."""
    if instance not in _WARNED:
        _WARNED.add(instance)
        LOG.warning(
            "served code in %s uses a subprocess, which runs on the host: the pod's network and "
            "faults are not emulated for it; %s",
            owner_name(instance),
            RUN,
        )


def crossed(owner: Instance | None, user: Instance | None) -> Exception:
    """Log and return the error for a connection that is used outside the place that opened it."""
    text = (
        f"{owner_name(user)} cannot send on a connection that {owner_name(owner)} opened: "
        f"create the client in a start-up hook, in the lifespan, or in a factory that you pass "
        f"to serve(), or {RUN}"
    )
    LOG.error("%s", text)
    return rejection(UsageError(text))
