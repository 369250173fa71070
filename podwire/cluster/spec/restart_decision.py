"""Decides whether settings fit a stored cluster; the module is pure.

``podwire up``, a control plane that starts or reconnects to etcd, a node that joins, and the watch
of an edited cluster file all ask ``decide``, so none offers a restart that another would refuse.
"""

from __future__ import annotations

import json
import re
from enum import Enum
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.cluster.spec.stored_settings import Setting, Settings

FORMAT: Final = 1


class ClusterRecord(NamedTuple):
    """What etcd holds about the cluster whose objects it has.

    ``release`` is the one that last ran it, and ``settings`` has the values of ``Settings``.  A
    cluster that an earlier release left without a record has no ``id``.
    """

    id: str
    release: str
    settings: Mapping[str, object]

    def encode(self) -> bytes:
        return json.dumps({"format": FORMAT, **self._asdict()}).encode()

    @classmethod
    def decode(cls, value: bytes) -> ClusterRecord | None:
        """Return None for a damaged record; raise UsageError for that of a later release."""
        try:
            found: dict[str, Any] = json.loads(value)
            record = cls(str(found["id"]), str(found["release"]), {**found["settings"]})
            is_later = found["format"] > FORMAT
        except ValueError, KeyError, TypeError:
            return None
        if is_later:
            raise UsageError(
                f"etcd has a cluster of the later release {record.release!r}; use that release, or "
                "an empty etcd"
            )
        return record


class Verdict(Enum):
    """What a start does with the stored cluster."""

    # The settings that are not stored take effect in this case too.
    RESUME = "resume"
    # The stored settings change, or they become more.
    APPLY = "apply"
    REFUSE = "refuse"


class Conflict(NamedTuple):
    """A field that cannot change from its ``stored`` value."""

    field: str
    stored: object
    wanted: Setting

    def __str__(self) -> str:
        values = self.stored, self.wanted.value
        change = ""
        if all(isinstance(value, str | int) and value != "" for value in values):
            # Stored text comes from etcd, so its control characters must be escaped.
            old, new = (json.dumps(value).strip('"') for value in values)
            change = f" from {old} to {new}"
        return f"{self.field} cannot change{change}, because {self.wanted.reason}"


class Decision(NamedTuple):
    """``settings`` are those to store; after a refusal they are the stored ones."""

    verdict: Verdict
    settings: Mapping[str, object]
    conflicts: tuple[Conflict, ...] = ()

    @property
    def fields(self) -> tuple[str, ...]:
        """The fields that cannot change."""
        return tuple(dict.fromkeys(conflict.field for conflict in self.conflicts))

    @property
    def reason(self) -> str:
        """Why the first of them cannot change, and the names of the others."""
        others = ", ".join(self.fields[1:])
        return f"{self.conflicts[0]} (nor can {others})" if others else str(self.conflicts[0])


def values_of(settings: Settings) -> dict[str, object]:
    """Return what a cluster with these settings has stored."""
    return {path: setting.value for path, setting in settings.items()}


def decide(stored: Mapping[str, object], wanted: Settings) -> Decision:
    """Compare the settings of a start with those that are known of the stored cluster."""
    conflicts = [
        Conflict(re.sub(r"\(.*\)$", "", path), stored[path], setting)
        for path, setting in wanted.items()
        if setting.reason and stored.get(path) not in (None, setting.value)
    ]
    if conflicts:
        # A leading setting changes the defaults of others, so their conflicts would only mislead.
        leading = [conflict for conflict in conflicts if conflict.wanted.leads]
        return Decision(Verdict.REFUSE, stored, tuple(leading[:1] or conflicts))
    settings = {**stored, **values_of(wanted)}
    return Decision(Verdict.RESUME if settings == stored else Verdict.APPLY, settings)
