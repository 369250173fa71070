"""Turns the outcome and the steps of a probe into an ``Exchange``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.cluster.diagnosis.core.attempt import Exchange

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.cluster.diagnosis.core.attempt import Protocol, Purpose, Result
    from podwire.emulator.host.control.node_messages import PlannedProbe, ProbeOutcome, Step

_ADDRESS: Final = r"\d+(?:\.\d+){3}"
_ENDS: Final = re.compile(rf"IP ({_ADDRESS})(?:\.(\d+))? > ({_ADDRESS})(?:\.(\d+))?:")


def endpoint_of(steps: Sequence[Step], address: str, port: int) -> tuple[str, int]:
    """Return the destination of a request after all translation."""
    source = ""
    for step in steps:
        found = _ENDS.findall(step["packet"])
        if not found:
            continue
        # Inside a tunnel, the probe's header is the last one.
        src, src_port, dst, dst_port = found[-1]
        if source and src != source and (src, int(src_port or 0)) == (address, port):
            break
        if "unreachable" in step["packet"] or "exceeded" in step["packet"]:
            break
        if "Flags [R" in step["packet"] or "Flags [S.]" in step["packet"]:
            break
        if "echo reply" in step["packet"]:
            break
        source, address, port = src, dst, int(dst_port or 0)
    return address, port


def result_of(outcome: ProbeOutcome) -> Result:
    """Classify the outcome of a probe."""
    text = outcome["text"]
    if outcome["ok"]:
        return "ok" if outcome["answered"] else "no-reply"
    if outcome["answered"]:
        return "refused" if "refused" in text else "unreachable"
    return "not-sent" if text.startswith("not sent") else "timeout"


def exchange_of(
    purpose: Purpose, probe: PlannedProbe, outcome: ProbeOutcome, steps: Sequence[Step]
) -> Exchange:
    """Describe one probe."""
    protocol: Protocol = probe["kind"]  # type: ignore[assignment]
    endpoint, endpoint_port = endpoint_of(steps, probe["dst"], probe["port"])
    return Exchange(
        purpose,
        protocol,
        probe["dst"],
        probe["port"],
        result_of(outcome),
        outcome["text"],
        tuple(steps),
        endpoint,
        endpoint_port,
    )
