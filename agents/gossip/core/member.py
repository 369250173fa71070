"""What a member keeps of another member besides its record, and the record as a message."""

from __future__ import annotations

import functools
from dataclasses import dataclass, field
from typing import Final

from podwire.agents.gossip.core.messages import Alive, emit_message
from podwire.agents.gossip.core.streams import REMEMBERED, MemberRecord, MemberState

GONE: Final = (MemberState.DEAD, MemberState.LEFT)


@dataclass(slots=True)
class Suspicion:
    """The time that a silent member has to refute a suspicion, as in memberlist's suspicion.go.

    One accuser may itself be the slow member, so the wait starts long, and each further accuser
    shortens it.  Times are in seconds on the member table's clock.
    """

    # When this member raised the suspicion, or first heard of it.
    since: float
    # The confirmations that reduce the wait to its minimum; with 0, it starts at the minimum.
    expected: int
    # When the wait ends.  Each confirmation recomputes it from ``since``, so it can be in the past.
    until: float
    # An ordered set of names: the first known accuser, then those that have confirmed.
    accusers: dict[str, None] = field(default_factory=dict)
    # The members whose indirect pings failed, if this member raised the suspicion.
    asked: tuple[str, ...] = ()


@functools.lru_cache(REMEMBERED)
def emit_alive(record: MemberRecord) -> bytes:
    return emit_message(
        Alive(record.incarnation, record.name, record.ip, record.port, record.meta, record.versions)
    )
