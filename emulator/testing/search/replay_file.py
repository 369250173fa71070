"""The file of ``--podwire-replay``: a test, its seeds and its faults.

Version 1 was a schedule with all other values in comments.  Version 2 had neither ``setup_seed``
nor ``jitter_us``, whose absence has the meaning of that version.  Both are still read.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.testing.schedule import faults_with_blocks, read_timetable
from podwire.emulator.testing.search.core.steps import SECOND, Step, entry_line, in_order

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

VERSION: Final = 3
_FIELDS: Final = {
    "test": str,
    **dict.fromkeys(("seed", "cluster_seed", "time_limit", "setup_seed", "jitter_us"), int),
}
MAX_JITTER_US: Final = 1_000_000
_REQUIRED: Final = ("version", "seed", "faults")
# The comments of version 1, with the white space that editors add and remove.
_FIELD: Final = re.compile(rf"^[^\S\n]*#[^\S\n]*({'|'.join(_FIELDS)}):(.*)$", re.MULTILINE)
_BLOCK: Final = re.compile(r"^[^\S\n]*#\s*chaos\(\)\s+block\s+(\d+)[^\S\n]*$", re.MULTILINE)


class Replay(NamedTuple):
    """One run of a test.  A plain schedule has only steps."""

    steps: tuple[Step, ...]
    test: str | None = None
    seed: int | None = None
    cluster_seed: int | None = None
    time_limit: int | None = None
    setup_seed: int | None = None
    jitter_us: int | None = None

    def text(self) -> str:
        """Return the contents of the file."""
        fields = {"version": VERSION, **{name: getattr(self, name) for name in _FIELDS}}
        given = [(key, each) for key, each in fields.items() if each is not None]
        lines = [f"{key}: {json.dumps(each, ensure_ascii=False)}" for key, each in given]
        lines.append("faults:" if self.steps else "faults: []")
        for step in in_order(self.steps):
            block = {"block": step.block + 1} if step.block else {}
            lines.append(entry_line({**block, **step.entry()}))
        return "\n".join(lines) + "\n"

    def is_for(self, node_id: str) -> bool:
        """Return whether this is a run of that test, whichever root directory pytest chose."""
        if self.test is None:
            return True
        return f"/{node_id}".endswith(f"/{self.test}") or self.test.endswith(f"/{node_id}")


def schedule_text(steps: Sequence[Step]) -> str:
    """Return faults in the format of ``Cluster.schedule``."""
    lines: list[str] = []
    block = 0 if all(step.block == 0 for step in steps) else -1
    for step in in_order(steps):
        if step.block != block:
            lines.append(f"# chaos() block {step.block + 1}")
            block = step.block
        lines.append(entry_line(step.entry()))
    return "\n".join(lines or ["[]"]) + "\n"


def read_replay(path: str) -> Replay:
    """Read a file; raises UsageError."""
    text = read_text_file(path)
    match [each for each in load_yaml(text) if each is not None]:
        case [dict() as fields]:
            _check_keys(fields)
        case _:
            fields = _from_version_1(text)
    for name, kind in _FIELDS.items():
        if name in fields and type(fields[name]) is not kind:
            wanted = "a quoted name" if kind is str else "an integer"
            raise UsageError(f"{name}: expected {wanted}, got {fields[name]!r}")
    if not 0 <= fields.get("jitter_us", 0) <= MAX_JITTER_US:
        raise UsageError(f"jitter_us: expected 0 to {MAX_JITTER_US}, got {fields['jitter_us']}")
    faults = faults_with_blocks(fields["faults"])
    steps: list[Step] = []
    for block in sorted({block for block, _ in faults}):
        steps += _steps([each for number, each in faults if number == block], block - 1)
    return Replay(tuple(steps), **{name: fields.get(name) for name in _FIELDS})


def _check_keys(fields: dict[str, Any]) -> None:
    if fields.get("version", VERSION) not in (2, VERSION):
        raise UsageError(
            f"version: expected {VERSION}, got {fields['version']!r}; upgrade Podwire if a newer "
            "release wrote the file"
        )
    known = ("version", *_FIELDS, "faults")
    if unknown := [name for name in fields if name not in known]:
        raise UsageError(f"unknown field {unknown[0]!r} (available: {', '.join(known)})")
    if missing := [name for name in _REQUIRED if name not in fields]:
        raise UsageError(f"the field {missing[0]!r} is missing")


def _from_version_1(text: str) -> dict[str, Any]:
    """Return the fields of a plain schedule and of its comments."""
    fields: dict[str, Any] = {}
    for name, value in _FIELD.findall(text):
        try:
            fields[name] = json.loads(value)
        except ValueError:
            raise UsageError(f"{name}: expected a number or a quoted name, got {value!r}") from None
    if not any(each is not None for each in load_yaml(text)) and not fields:
        raise UsageError("the file is empty")
    first, *rest = _BLOCK.split(text)
    faults = []
    for number, part in (("1", first), *zip(rest[::2], rest[1::2], strict=True)):
        if read_timetable(f"{part}\n"):
            entries = next(each for each in load_yaml(part) if each is not None)
            faults += [{**each, "block": max(1, int(number))} for each in entries]
    return {**fields, "faults": faults}


def _steps(faults: list[dict[str, Any]], block: int) -> Iterator[Step]:
    for raw, entry in zip(faults, read_timetable(faults), strict=True):
        options = [each for each in raw.items() if each[0] not in ("at", "for", *KINDS)]
        for_us = 0 if entry.lasts_s is None else max(1, round(entry.lasts_s * SECOND))
        at_us = round(entry.at_s * SECOND)
        yield Step(at_us, for_us, entry.kind.name, entry.places, (*options,), block)
