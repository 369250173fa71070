"""What ``stop`` and ``down`` mean for the other machines of a cluster."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, NamedTuple

from podwire.cluster.state.contents import ROSTER
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path


class OtherMachines(NamedTuple):
    """This machine's place in a stored cluster; the default is a cluster on one machine."""

    # This machine's name, unless it is the first.
    member: str = ""
    # Whether this machine runs nodes, and the number of other machines.
    has_nodes: bool = False
    others: int = 0

    @classmethod
    def of(cls, directory: Path) -> OtherMachines:
        """Read it from a cluster's directory, which may be damaged or missing."""
        with contextlib.suppress(UsageError, KeyError, OSError):
            if (directory / ROSTER).exists() and (record := read_record(directory)):
                from podwire.cluster.state.roster_file import read_roster

                if (roster := read_roster(directory)) is not None:
                    own = roster.by_name[record.request.machine or ""]
                    name = "" if own is roster.first else own.name
                    return cls(name, bool(own.nodes), len(roster.members) - 1)
        return cls()

    @property
    def where(self) -> str:
        return " on this machine" if self.member else ""

    def after_stop(self) -> str:
        if self.others and not self.member:
            return "the other machines keep running, and wait for this one"
        return ""

    def after_down(self, *, was_running: bool) -> str:
        if self.member and self.has_nodes and was_running:
            return (
                "its nodes stay registered until it joins again; on another machine, "
                f"'{suggest('machines remove', self.member)}' removes them"
            )
        if self.others and not (self.member or was_running):
            return f"the other machines were not notified; run '{suggest('down')}' on each of them"
        return ""
