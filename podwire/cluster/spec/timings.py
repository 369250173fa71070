"""Timeouts for detecting an unresponsive node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.emulator.spec.fields import Fields

# Heartbeats come five times as often, and a busy machine delays them.
MIN_NOT_READY_S: Final = 1.0


class Timings(NamedTuple):
    """When a silent node counts as not ready, and its pods are evicted after that, in seconds.

    The defaults are those of kube-controller-manager and the API server.
    """

    not_ready_after_s: float = 50.0
    evict_after_s: int = 300

    @property
    def heartbeat_s(self) -> float:
        """How often kubelets renew their leases: 10 s, or often enough for shorter timings."""
        return min(10.0, self.not_ready_after_s / 5)


DEFAULT_TIMINGS: Final = Timings()


def read_timings(fields: Fields) -> Timings:
    """Read ``timings`` of the cluster file; raises UsageError."""
    default = DEFAULT_TIMINGS
    found = Timings(
        fields.seconds("notReadyAfter", default.not_ready_after_s, MIN_NOT_READY_S),
        int(fields.seconds("evictAfter", default.evict_after_s, 0)),
    )
    fields.refuse_unknown()
    return found
