"""Finds the programs of a real control plane that have exited, keep exiting or are frozen.

The scheduler and the controller manager have no port and no Lease, so only their processes show it.
"""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.host.watched_process import how_ended, is_suspended

if TYPE_CHECKING:
    from podwire.cluster.supervisor.component_state import ComponentState
    from podwire.emulator.host.control.supervisor_messages import Outage, ProgramStatus

# After this many recent exits, a program counts as failed even while it runs.
CRASH_LOOP_EXITS: Final = 3


def checked_programs(state: ComponentState) -> list[ProgramStatus]:
    """Return a component's programs, each with its current outage."""
    programs = [program.copy() for program in state.programs.values()]
    for program in programs:
        # An injected fault suspends all programs, and has a different remedy.
        is_frozen = state.injected is None and is_suspended(program["pid"])
        if outage := _frozen(program) if is_frozen else _exited(program):
            program["outage"] = outage
    return programs


def _frozen(program: ProgramStatus) -> Outage:
    return {
        "state": "frozen",
        "problem": "is frozen (SIGSTOP)",
        "advice": "Resume it",
        "command": str(Command("kill -CONT", (str(program["pid"]),))),
    }


def _exited(program: ProgramStatus) -> Outage | None:
    is_looping = program["recent_exits"] >= CRASH_LOOP_EXITS
    if program["pid"] and not is_looping:
        return None
    problem = f"{'keeps exiting' if is_looping else 'has exited'} ({program['last_exit']})"
    if program["last_exit"] == how_ended(-signal.SIGKILL):
        advice = "It restarts automatically; check whether the host is out of memory"
        return {"state": "killed", "problem": problem, "advice": advice, "command": "free -m"}
    advice = "It restarts automatically; correct the cause that its log shows"
    logs = str(suggest("logs", program["name"]))
    return {"state": "failed", "problem": problem, "advice": advice, "command": logs}
