"""Reports a node's subnets and AS number to the map's Protocol view."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.routing_state import RoutingState

# They rarely change, and reading them costs more than a batch of other events.
INTERVAL_S: Final = 1.0
# A lease is read again within this share of its remaining time, so that a short one that is
# renewed never appears to expire.
LEASE_SHARE: Final = 0.25
# An expiry that moves by less has only been computed at another moment.
SAME_EXPIRY_S: Final = 0.5
# Weave's ranges can split into many prefixes.  An event counts the others.
MAX_SUBNETS: Final = 8


class OwnSubnets:
    """Follows ``read``, which returns what ``podwire.Node`` does, so the map and tests agree."""

    def __init__(self, read: Callable[[], RoutingState]) -> None:
        self._read = read
        self._read_at = -math.inf
        self._reported: dict[str, object] = {}
        self._expires_at = math.inf

    def change(self, now: float) -> dict[str, object] | None:
        """Return the fields of a "subnets" event, or None if the last one still holds."""
        if now < self._read_at:
            return None
        state = self._read()
        fields: dict[str, object] = {
            "subnets": [subnet.prefix for subnet in state.subnets[:MAX_SUBNETS]],
            "count": len(state.subnets),
            "local_as": next((each.local_as for each in state.sessions if each.local_as), None),
        }
        # One lease covers the subnets of both IP families.
        expires_in = state.subnets[0].expires_in if state.subnets else None
        left_s = math.inf if expires_in is None else expires_in
        self._read_at = now + min(INTERVAL_S, LEASE_SHARE * left_s)
        is_same_expiry = math.isclose(now + left_s, self._expires_at, abs_tol=SAME_EXPIRY_S)
        if fields == self._reported and is_same_expiry:
            return None
        self._reported, self._expires_at = fields, now + left_s
        return {**fields, "expires_in": expires_in}
