"""The messages of ``NodeClient.walk``, which follows imagined connections through the nodes.

A *path* is one connection with one outcome of each random or hashed decision on its way.  In each
round, a node gets a ``Turn`` for every path that has something for it, and returns a ``Report``.
The caller carries the frames of the reports to their receivers.  On the wire, all tuples are lists.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_messages import ProbeOutcome, Step

# The stages of a path: the handshake or the only exchange, then TCP's full-size segments.
CONNECT: Final = 0
FROM_CLIENT: Final = 1
FROM_SERVER: Final = 2


class Frame(NamedTuple):
    """An ``Egress`` between the NICs with the IPv4 addresses ``sender`` and ``receiver``."""

    sender: int
    receiver: int
    kind: str
    payload: bytes
    src_port: int


class Turn(NamedTuple):
    """What a node must do for a path.

    ``options`` has the node's decisions that do not take their first option.  With ``start`` (a
    flow's source, address, port and ``full_size``) it connects, and with ``repeats`` it sends its
    full-size segment again, within the path MTU that it knows by now.
    """

    path: int
    protocol: str
    stage: int
    options: dict[str, int]
    frames: Sequence[Frame] = ()
    start: tuple[str, str, int, bool] | None = None
    repeats: bool = False


class Report(NamedTuple):
    """What happened in a turn.

    ``decisions`` has the weights of the options of each decision.  ``drop`` is the namespace and
    reason of the first drop, ``mtu`` the limit that one named, and ``awaited`` an unresolved hop.
    ``outcome`` is final.  A path ``is_unknown`` if nothing can be concluded from its failure.
    """

    stage: int
    frames: Sequence[Frame]
    decisions: dict[str, Sequence[float]]
    outcome: ProbeOutcome | None
    drop: str
    mtu: int
    awaited: str
    is_unknown: bool
    # Those of ``stage``, if the walk records them.
    steps: Sequence[Step]


# How a machine reaches a remote end.  The first number is equal for the ends that it treats alike,
# the second on all machines that send to that end with the same next hops, MAC addresses and MTUs.
View = Sequence[int]
# The fields of each ``Report``.
Reports = Sequence[Sequence[Any]]
