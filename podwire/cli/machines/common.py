"""What the actions of ``podwire machines`` on a running cluster share."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, MachineStatus


def machines_in(status: ClusterStatus) -> list[MachineStatus]:
    """Return a cluster's machines; raises UsageError if it does not accept any."""
    if "machines" not in status:
        raise UsageError(
            f"cluster {status['name']!r} runs on this machine only; start a cluster with 'podwire "
            "up --listen HOST' to let others join"
        )
    return status["machines"]
