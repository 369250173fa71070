"""Reads the ``timeouts`` of a rule."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.go.durations import parse_duration_s

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


class Timeouts(NamedTuple):
    """The limits of a rule in seconds; None is no limit."""

    # For the whole response, including attempts to connect to further endpoints.
    request_s: float | None
    # For the whole response of one endpoint, including the connection to it.
    backend_request_s: float | None

    @property
    def shortest(self) -> tuple[str, float] | None:
        """The field and the value of the limit that a slow backend exceeds first, if any."""
        by_field = {"request": self.request_s, "backendRequest": self.backend_request_s}
        limits = [(field, seconds) for field, seconds in by_field.items() if seconds]
        return min(limits, key=lambda limit: limit[1], default=None)


def timeouts_of(rule: Object) -> Timeouts | None:
    """Return a rule's timeouts, or None if it leaves them to the implementation.

    A duration of zero disables its limit.
    """
    settings = rule.get("timeouts")
    if not settings:
        return None
    return Timeouts(
        request_s=parse_duration_s(settings.get("request", "0s")) or None,
        backend_request_s=parse_duration_s(settings.get("backendRequest", "0s")) or None,
    )
