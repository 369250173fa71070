"""The result of a diagnosis."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from podwire.emulator.base.text.printable import printable


class Depth(IntEnum):
    """How fundamental a finding is; a lower one usually causes higher ones, and is listed first."""

    MACHINE = 0
    LINK = 1
    FIREWALL = 2
    DAEMON = 3
    CONFIGURATION = 4
    KERNEL = 5
    SESSION = 6
    WORKLOAD = 7
    SERVICE = 8
    # The cause is unknown; the finding only describes the last hop.
    UNKNOWN = 9


class Subject(NamedTuple):
    """What a finding is about: a Kubernetes object such as a Pod or Service, or a machine."""

    kind: str
    name: str
    namespace: str = ""


@dataclass(frozen=True, slots=True)
class Finding:
    """A root cause and its remedy, each one sentence on one line.

    ``kind`` is a stable identifier such as ``firewall-drop``.  ``effects`` lead from the cause to
    the symptom: the BGP session is down, so a route is missing.  ``node`` is the machine that has
    the fault, and ``peer`` the other end if only one link or session is affected.
    """

    kind: str
    depth: Depth
    cause: str
    remedy: str
    subject: Subject
    effects: tuple[str, ...] = ()
    node: str = ""
    peer: str = ""

    def __post_init__(self) -> None:
        object.__setattr__(self, "cause", printable(self.cause))
        object.__setattr__(self, "remedy", printable(self.remedy))
        object.__setattr__(self, "effects", tuple(map(printable, self.effects)))
