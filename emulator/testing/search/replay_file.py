"""The file of ``--podwire-replay``: a schedule whose comments name its test and seed."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.testing.schedule import read_timetable
from podwire.emulator.testing.search.core.steps import SECOND, Step, entry_line, in_order

if TYPE_CHECKING:
    from collections.abc import Sequence

_FIELD: Final = re.compile(r"^# (test|seed|cluster_seed|time_limit): (.*)$", re.MULTILINE)
_BLOCK: Final = re.compile(r"^# chaos\(\) block (\d+)$", re.MULTILINE)


class Replay(NamedTuple):
    """One run of a test.  A plain schedule has only steps."""

    steps: tuple[Step, ...]
    test: str | None = None
    seed: int | None = None
    cluster_seed: int | None = None
    time_limit: int | None = None

    def text(self) -> str:
        """Return the contents of the file."""
        fields = {name: value for name, value in self._asdict().items() if value is not None}
        del fields["steps"]
        header = "".join(f"# {name}: {json.dumps(value)}\n" for name, value in fields.items())
        return header + schedule_text(self.steps)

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
    fields: dict[str, Any] = {}
    for name, value in _FIELD.findall(text):
        try:
            fields[name] = json.loads(value)
        except ValueError:
            fields[name] = None
        if type(fields[name]) is not (str if name == "test" else int):
            wanted = "a quoted name" if name == "test" else "an integer"
            raise UsageError(f"{name}: expected {wanted}, got {value!r}")
    if not any(each is not None for each in load_yaml(text)) and not fields:
        raise UsageError("the file is empty")
    first, *rest = _BLOCK.split(text)
    steps: list[Step] = []
    for number, part in (("1", first), *zip(rest[::2], rest[1::2], strict=True)):
        if all(each is None for each in load_yaml(part)):
            continue
        entries = read_timetable(f"{part}\n")
        for raw, entry in zip(load_yaml(part)[0], entries, strict=True):
            options = [each for each in raw.items() if each[0] not in ("at", "for", entry.fault)]
            for_us = 0 if entry.lasts_s is None else max(1, round(entry.lasts_s * SECOND))
            at_us, block = round(entry.at_s * SECOND), max(0, int(number) - 1)
            steps.append(Step(at_us, for_us, entry.fault, entry.places, (*options,), block))
    return Replay(tuple(steps), **fields)
