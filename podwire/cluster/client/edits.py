"""Describes edits of the files that running components started from, and how to apply them.

A separately started component lists these files in its start record, under ``FILES_FIELD``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.state.start_records import Container, cluster_records
from podwire.emulator.base.commands import Command

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

    from podwire.cluster.state.start_records import StartRecord
    from podwire.emulator.host.control.supervisor_messages import Edit

# Maps each path to its ``Edit``, or to None.
FILES_FIELD: Final = "files"
# A component that receives it executes its command line again.
RESTART_SIGNAL: Final = "USR1"


def describe_edits(edits: Iterable[Edit], directory: Path) -> list[str]:
    """Return one line for each file; the first of its edits decides."""
    lines: dict[str, str] = {}
    for edit in edits:
        if edit["file"] not in lines:
            lines[edit["file"]] = describe_edit(edit, _readers(edit["file"], directory))
    return [*lines.values()]


def describe_edit(edit: Edit, readers: Sequence[StartRecord]) -> str:
    """Return what has happened to a file that these components read; a command comes last."""
    subject = f"The {edit['kind']} {edit['file']}"
    if edit["error"]:
        return f"{subject} cannot be used, so its earlier content stays in effect: {edit['error']}"
    note = f" ({edit['note']})" if edit["note"] else ""
    command = " && ".join(map(str, _restart_commands(readers)))
    remedy = f"run: {command}" if command else "restart the control plane and the nodes"
    return f"{subject} has changed{note}. To apply the change, {remedy}"


def _readers(file: str, directory: Path) -> list[StartRecord]:
    observations = (files.observe() for files in cluster_records(directory))
    records = (seen.record for seen in observations if seen and seen.is_alive)
    return [record for record in records if file in record.status.get(FILES_FIELD, ())]


def _restart_commands(readers: Sequence[StartRecord]) -> list[Command]:
    """Return no command if a component has none."""
    targets: dict[Command, list[str]] = {}
    for record in readers:
        launch = record.launch
        if not isinstance(launch, Container):
            targets.setdefault(Command(f"kill -{RESTART_SIGNAL}"), []).append(str(record.pid))
        # podman-compose knows only the replicas that its file declares.
        elif launch.service and launch.engine == "docker":
            targets[launch.compose("restart")] = []
        elif container := launch.name or launch.id:
            targets.setdefault(Command(f"{launch.engine} restart"), []).append(container)
        else:
            return []
    return [each._replace(arguments=(*each.arguments, *names)) for each, names in targets.items()]
