"""Presents a link fault's count: one wording for all commands, the map and reports (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import abridged

if TYPE_CHECKING:
    from podwire.cluster.faults.counts import FaultCount

MAX_SHOWN_MACHINES: Final = 3


def known_packets(count: FaultCount) -> int | None:
    """Return the user's packets, or None if it is unknown whether the fault has matched any."""
    return _unless_unknown(count.packets, count)


def _unless_unknown(packets: int | None, count: FaultCount) -> int | None:
    return None if count.silent and not packets else packets


def describe_count(count: FaultCount, *, is_active: bool) -> str:
    """Return a phrase such as "has matched 12 of your packets"; past tense for an ended fault."""
    verb = "has matched" if is_active else "matched"
    packets = known_packets(count)
    if packets == 0 and is_active and count.cluster_packets:
        # Users take the drops of their pods' probes for their own traffic.
        return (
            f"{verb} none of your packets yet, only the cluster's own, which include pods' probes"
        )
    if packets == 0:
        return f"{verb} none of your packets" + (" yet" if is_active else "")
    if packets is None:
        amount = "an unknown number"
    else:
        amount = f"at least {packets}" if count.silent else str(packets)
    text = f"{verb} {amount} of your packets"
    if count.silent and count.packets is not None:
        text += f" (no count from {abridged(count.silent, MAX_SHOWN_MACHINES)})"
    return text


def count_fields(count: FaultCount) -> dict[str, object]:
    """Return the fields that ``podwire status -o json`` adds to a link fault."""
    return {
        "packets": known_packets(count),
        "cluster_packets": _unless_unknown(count.cluster_packets, count),
        "uncounted_machines": [*count.silent],
    }
