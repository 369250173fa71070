"""A ``Change``: an entry of the journal, as users see it."""

from __future__ import annotations

from dataclasses import dataclass, field

from podwire.emulator.base.text.printable import printable


@dataclass(frozen=True, slots=True)
class Change:
    """Something that a user or a user's program has changed in the cluster.

    ``time`` is a Unix time.  ``kind`` is "object", "kernel", "daemon", "file" or "fault".
    ``target`` names what was changed, such as "Service web" or "node-0", and ``actor`` the API's
    user, if any.  ``summary`` is one line; ``details`` has a line for each field, or each effect on
    a kernel.

    ``undo`` is a command line that takes the change back and keeps all later ones.  It is "" if
    nothing is left of the change (``is_in_effect``), if the journal does not have the old value, or
    if it would delete a claim, a volume or a namespace.
    In a finding or a trace, ``age_s`` is the number of seconds since the change.
    """

    time: float
    kind: str
    target: str
    summary: str
    details: tuple[str, ...] = ()
    actor: str = ""
    undo: str = ""
    is_in_effect: bool = True
    age_s: float = field(default=0.0, compare=False)

    def __post_init__(self) -> None:
        for name in ("target", "summary", "actor", "undo"):
            object.__setattr__(self, name, printable(getattr(self, name)))
        object.__setattr__(self, "details", tuple(map(printable, self.details)))
