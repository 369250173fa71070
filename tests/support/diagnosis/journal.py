"""Gives the evidence of a direct test a journal of changes to its objects."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.changes.records import key_of, settings_of
from tests.support.diagnosis.evidence import node_history

if TYPE_CHECKING:
    from tests.support.diagnosis.evidence import Fields

# The journal's time; the changes are one second apart, and the last one is ``AGE_S`` old.
NOW = 10_000.0
AGE_S = 100.0
_GROUPS = {"NetworkPolicy": "networking.k8s.io/v1", "Deployment": "apps/v1"}


def _settings(obj: Fields | None) -> Fields | None:
    if obj is None:
        return None
    kind, _, group = obj["kind"].partition(".")
    version = f"{group}/v1" if group else _GROUPS.get(kind, "v1")
    return settings_of({**obj, "kind": kind, "apiVersion": version})


def journal(*versions: tuple[Fields | None, Fields | None]) -> dict[str, Any]:
    """Return the fields of ``Evidence`` for the two versions of each write, oldest first."""
    changes, current = [], {}
    for number, (old, new) in enumerate(versions, 1):
        before, after = _settings(old), _settings(new)
        time = NOW - AGE_S - len(versions) + number
        changes.append(
            {
                "time": time,
                "actor": "admin",
                "before": before,
                "after": after,
                "is_partial": False,
                "is_replaced": False,
                "held": [],
            }
        )
        current[key_of(after or before or {})] = after
    existing = {key: obj for key, obj in current.items() if obj is not None}
    return {"object_changes": changes, "changed_objects": existing, "journal_time": NOW}


def commands(kind: str, subject: str, *values: tuple[str, str]) -> dict[str, Any]:
    """Return a machine's ``history`` of commands that each change a subject from old to new.

    The commands are named ``set 0``, ``set 1`` and so on, and their undos ``undo 0``, ``undo 1``.
    """
    changes = []
    for number, (before, after) in enumerate(values):
        effect = {"kind": kind, "version": 0, "subject": subject, "device": "", "netns": ""}
        changes.append(
            {
                "time": NOW - len(values) + number,
                "kind": "kernel",
                "netns": "root",
                "command": ["set", str(number)],
                "pid": 0,
                "is_job_running": None,
                "effects": [effect | {"before": before, "after": after}],
                "is_in_effect": True,
                "undo": [["undo", str(number)]],
            }
        )
    return {"history": node_history(NOW, changes=changes)}
