"""What a container has last printed, and which of its calls fail: ``NodeHistory.containers``."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Listener


class FailedCall(TypedDict):
    """The TCP connections to one server, or the lookups of one name, since the last success."""

    # A lookup has a name and an error as in ``LookupOutcome``, and a connection the other two.
    name: str
    error: str
    address: str
    port: int
    failures: int
    # The kubelet's probes of the container that failed, and during which the call was made.
    failed_probes: int
    first_age_s: float
    last_age_s: float
    is_pending: bool
    has_succeeded: bool
    # Whether the container has made no other call since.
    is_last: bool
    # Whether another container may have made it: a pod's real programs share their records.
    is_shared: bool
    # Of a lookup: the server of its last query, and whether it has tried no search domain.
    # A connection has "" and False.
    name_server: str
    is_absolute: bool


class ContainerActivity(TypedDict):
    """A container that has run, of the pod NAMESPACE/NAME."""

    pod: str
    name: str
    # The time since its last exit; None if it has none, or has outlasted its previous run.
    exit_age_s: float | None
    # Of the run that has exited, or else of the current one; "" if that has printed nothing.
    last_line: str
    last_line_age_s: float
    # Of any output, also an indented or unfinished line.
    output_age_s: float
    # The start of the output after the last newline.
    unfinished_line: str
    # The pod's listeners when a probe last killed the container; None if none has.
    last_listeners: list[Listener] | None
    # Newest first.
    failed_calls: list[FailedCall]
