"""Reads and writes a replay file: a test, its seeds, its faults and their failure.

The file is YAML::

    version: 10
    podwire: "0.8.0"
    test: "test_shop.py::test_payment"
    seed: 1866238003
    failure:
      type: "AssertionError"
      file: "test_shop.py"
      line: 21
      function: "test_payment"
      code: "assert ledger.duplicates == []"
    chaos: {}
    faults:
    - {at: 100ms, for: 2s, cut: [bank]}
    - {block: 2, at: 0s, for: 1s, crash: shop}
    anchors:
    - {fault: 1, pod: shop, file: shop.py, function: pay, code: "await charge()", hit: 2,
       offset_us: 1}

Users keep these files, so all stored formats are read, and one emulator replays them.  Format 1 is
a schedule with all other values in comments.  Format 2 has neither ``setup_seed`` nor
``jitter_us``, so its run has one seed and no random delays.  Format 3 lacks ``podwire``,
``failure``, ``chaos``, ``pod_nodes`` and ``anchors``, which are then unknown.  Format 4 lacks
``start_date``.  Formats 5 to 10 differ only in the fields of ``_RETIRED``.
"""

from __future__ import annotations

import json
import os
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.manifests.writer.inline import inline_yaml
from podwire.testing.schedule import faults_with_blocks, read_timetable
from podwire.testing.search.core.arguments import read_arguments
from podwire.testing.search.core.scope import Arguments
from podwire.testing.search.core.steps import (
    SECOND,
    Anchor,
    Line,
    Step,
    entry_line,
    in_order,
)
from podwire.testing.search.failure import Failure
from podwire.testing.start_date import normalized_date

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

VERSION: Final = 10
# The fields that have a single value, with their types.
_FIELDS: Final = {
    "podwire": str,
    "test": str,
    "seed": int,
    "cluster_seed": int,
    "time_limit": int,
    "setup_seed": int,
    "jitter_us": int,
    "start_date": str,
}
# The fields that are mappings.
_MAPPINGS: Final = ("failure", "chaos", "pod_nodes")
_FAILURE_FIELDS: Final = {"type": str, "file": str, "line": int, "function": str, "code": str}
_ANCHOR_FIELDS: Final = {
    "fault": int,
    "pod": str,
    "file": str,
    "function": str,
    "code": str,
    "hit": int,
    "offset_us": int,
}
_TYPE_NAMES: Final = {str: "a quoted name", int: "an integer", bool: "true or false"}
# Stored files of formats 5 to 10 may have these fields.  They have no effect, and are not written.
_RETIRED: Final = (
    "callback_jitter",
    "portable_order",
    "linux_sockets",
    "exact_faults",
    "detects_interfaces",
    "complete_detours",
    "checks_loopback_source",
)
MAX_JITTER_US: Final = 1_000_000
_REQUIRED: Final = ("version", "seed", "faults")
# The comments "# seed: 7" and "# chaos() block 2" of version 1, with the white space that editors
# add and remove.
_COMMENTED: Final = "|".join(name for name in _FIELDS if name not in ("podwire", "start_date"))
_FIELD_COMMENT: Final = re.compile(rf"^[^\S\n]*#[^\S\n]*({_COMMENTED}):(.*)$", re.MULTILINE)
_BLOCK_COMMENT: Final = re.compile(r"^[^\S\n]*#\s*chaos\(\)\s+block\s+(\d+)[^\S\n]*$", re.MULTILINE)


class Replay(NamedTuple):
    """One run of a test.  A plain schedule has only steps."""

    steps: tuple[Step, ...]
    # pytest's node ID.
    test: str | None = None
    seed: int | None = None
    # The seed of the cluster's start; None if it is ``seed``.
    cluster_seed: int | None = None
    # In seconds of the test's time, virtual or real.
    time_limit: int | None = None
    # The seed of the code before the first block, if the runs of the search shared that code.
    setup_seed: int | None = None
    # The longest random delay; 0 only orders simultaneous arrivals, and None does neither.
    jitter_us: int | None = None
    # The version of Podwire that wrote the file, and how the run failed.
    podwire: str | None = None
    failure: Failure | None = None
    # The arguments of the block that has the faults, for a ``schedule()`` that replaces it.
    chaos: Arguments | None = None
    # Pairs of a pod and the node that ran it, for the nodes that the faults name.
    pod_nodes: tuple[tuple[str, str], ...] = ()
    # The date at which virtual time started, if the test chose one.
    start_date: str | None = None

    def text(self) -> str:
        """Return the contents of the file."""
        lines = [f"version: {VERSION}"]
        for name in _FIELDS:
            value = getattr(self, name)
            if value is not None:
                lines.append(f"{name}: {inline_yaml(value)}")
        if self.failure is not None:
            lines.append("failure:")
            for name, value in self.failure._asdict().items():
                if value:
                    lines.append(f"  {name}: {inline_yaml(value)}")
        if self.chaos is not None:
            given = {name: value for name, value in self.chaos._asdict().items() if value}
            lines.append(f"chaos: {inline_yaml(given)}")
        if self.pod_nodes:
            lines.append(f"pod_nodes: {inline_yaml(dict(self.pod_nodes))}")
        lines.append("faults:" if self.steps else "faults: []")
        for step in in_order(self.steps):
            entry = step.entry()
            # The file counts blocks from 1, and omits the number of the first.
            if step.block:
                entry = {"block": step.block + 1, **entry}
            lines.append(entry_line(entry))
        lines += _anchor_lines(in_order(self.steps))
        return "\n".join(lines) + "\n"

    def is_for(self, node_id: str) -> bool:
        """Return whether this is a run of that test, whichever root directory pytest chose."""
        if self.test is None:
            return True
        return f"/{node_id}".endswith(f"/{self.test}") or self.test.endswith(f"/{node_id}")


def _anchor_lines(steps: Sequence[Step]) -> list[str]:
    """Return the field ``anchors``.  It is separate, so that ``faults`` stays a plain schedule."""
    lines = []
    for number, step in enumerate(steps, 1):
        if step.anchor is None:
            continue
        line, hit, offset_us = step.anchor
        fields = {"fault": number, **line._asdict(), "hit": hit, "offset_us": offset_us}
        pairs = [f"{name}: {inline_yaml(value)}" for name, value in fields.items()]
        lines.append("- {" + ", ".join(pairs) + "}")
    return ["anchors:", *lines] if lines else []


def schedule_text(steps: Sequence[Step]) -> str:
    """Return faults in the format of ``Cluster.schedule``, with comments that name later blocks."""
    if not steps:
        return "[]\n"
    has_later_blocks = any(step.block != 0 for step in steps)
    lines = []
    previous_block = None
    for step in in_order(steps):
        if has_later_blocks and step.block != previous_block:
            lines.append(f"# chaos() block {step.block + 1}")
            previous_block = step.block
        lines.append(entry_line(step.entry()))
    return "\n".join(lines) + "\n"


def read_replay(path: str) -> Replay:
    """Read a replay file of any version, or a plain schedule; raises UsageError."""
    text = read_text_file(path)
    match _documents(text):
        case [dict() as fields]:
            _check_keys(fields)
        case _:
            fields = _from_version_1(text)
    _check_values(fields)

    faults = faults_with_blocks(fields["faults"])
    anchors = _anchors(fields.get("anchors", []), len(faults))
    # The entries of each block, by their numbers in the file.
    entries_by_block: dict[int, dict[int, dict[str, Any]]] = {}
    for number, (block_number, entry) in enumerate(faults, 1):
        entries_by_block.setdefault(block_number, {})[number] = entry
    steps: list[Step] = []
    for block_number, entries in sorted(entries_by_block.items()):
        block_steps = _steps([*entries.values()], block=block_number - 1)
        for number, step in zip(entries, block_steps, strict=True):
            steps.append(step._replace(anchor=anchors.get(number)))
    values: dict[str, Any] = {name: fields.get(name) for name in _FIELDS}
    return Replay(
        tuple(steps),
        **values,
        failure=_failure(fields["failure"]) if "failure" in fields else None,
        chaos=_arguments(fields["chaos"]) if "chaos" in fields else None,
        pod_nodes=_pod_nodes(fields.get("pod_nodes", {})),
    )


def read_if_replay(source: str) -> Replay | None:
    """Return the contents of a replay file; None for the text or the file of a plain schedule."""
    if not os.path.isfile(source):
        return None
    try:
        replay = read_replay(source)
    except UsageError:  # ``schedule()`` also accepts a mapping with nothing but ``faults``
        return None
    return None if replay.seed is None or replay.test is None else replay


def _documents(text: str) -> list[Any]:
    """Return the YAML documents of a text that are not empty."""
    return [document for document in load_yaml(text) if document is not None]


def _check_keys(fields: dict[str, Any]) -> None:
    """Raise UsageError for an unknown version, and for an unknown or missing field."""
    if fields.get("version", VERSION) not in range(2, VERSION + 1):
        raise UsageError(
            f"version: expected {VERSION}, got {fields['version']!r}; upgrade Podwire if a newer "
            "release wrote the file"
        )
    in_use = [name for name in fields if name not in _RETIRED]
    _check_known(in_use, ("version", *_FIELDS, *_MAPPINGS, "faults", "anchors"))
    for name in _REQUIRED:
        if name not in fields:
            raise UsageError(f"the field {name!r} is missing")


def _check_values(fields: dict[str, Any]) -> None:
    """Raise UsageError for a field of the wrong type, or out of its range."""
    _check_types(fields, {**_FIELDS, **dict.fromkeys(_RETIRED, bool)})
    if "start_date" in fields:
        normalized_date(fields["start_date"])
    for name in _MAPPINGS:
        if not isinstance(fields.get(name, {}), dict):
            raise UsageError(f"{name}: expected a mapping, got {fields[name]!r}")
    if not 0 <= fields.get("jitter_us", 0) <= MAX_JITTER_US:
        raise UsageError(f"jitter_us: expected 0 to {MAX_JITTER_US}, got {fields['jitter_us']}")


def _check_types(fields: dict[str, Any], types: Mapping[str, type], prefix: str = "") -> None:
    for name, expected_type in types.items():
        if name in fields and type(fields[name]) is not expected_type:
            expected = _TYPE_NAMES[expected_type]
            raise UsageError(f"{prefix}{name}: expected {expected}, got {fields[name]!r}")


def _check_known(fields: Iterable[str], known: Collection[str], prefix: str = "") -> None:
    for name in fields:
        if name not in known:
            raise UsageError(f"{prefix}unknown field {name!r} (available: {', '.join(known)})")


def _failure(fields: dict[str, Any]) -> Failure:
    _check_known(fields, _FAILURE_FIELDS, "failure: ")
    _check_types(fields, _FAILURE_FIELDS, "failure.")
    if "type" not in fields:
        raise UsageError("failure: the field 'type' is missing")
    return Failure(**fields)


def _anchors(entries: Any, fault_count: int) -> dict[int, Anchor]:
    """Return the anchors by the numbers of their faults, which count from 1."""
    if not isinstance(entries, list) or not all(isinstance(each, dict) for each in entries):
        raise UsageError(f"anchors: expected a list of mappings, got {entries!r}")
    anchors = {}
    for index, fields in enumerate(entries):
        where = f"anchors[{index}]"
        _check_known(fields, _ANCHOR_FIELDS, f"{where}: ")
        _check_types(fields, _ANCHOR_FIELDS, f"{where}.")
        for name, expected_type in _ANCHOR_FIELDS.items():
            if name not in fields:
                raise UsageError(f"{where}: the field {name!r} is missing")
            if expected_type is int and fields[name] < 1:
                raise UsageError(f"{where}.{name}: expected 1 or more, got {fields[name]}")
        number = fields["fault"]
        if number > fault_count or number in anchors:
            problem = "already has an anchor" if number in anchors else "does not exist"
            raise UsageError(f"{where}: fault {number} {problem}; renumber or remove this anchor")
        line = Line(*(fields[name] for name in Line._fields))
        anchors[number] = Anchor(line, fields["hit"], fields["offset_us"])
    return anchors


def _arguments(fields: dict[str, Any]) -> Arguments:
    _check_known(fields, Arguments._fields, "chaos: ")
    lists = {name: fields[name] for name in ("targets", "faults") if name in fields}
    for name, names in lists.items():
        if not isinstance(names, list) or not names or not all(type(n) is str for n in names):
            raise UsageError(f"chaos.{name}: expected a list of one or more names, got {names!r}")
    return read_arguments(**fields)


def _pod_nodes(nodes: dict[str, Any]) -> tuple[tuple[str, str], ...]:
    for pod, node in nodes.items():
        if type(pod) is not str or type(node) is not str:
            raise UsageError(f"pod_nodes: expected a pod and its node, got {pod!r}: {node!r}")
    return tuple(sorted(nodes.items()))


def _from_version_1(text: str) -> dict[str, Any]:
    """Return the fields of a plain schedule and of its comments."""
    fields: dict[str, Any] = {}
    for name, value in _FIELD_COMMENT.findall(text):
        try:
            fields[name] = json.loads(value)
        except ValueError:
            raise UsageError(f"{name}: expected a number or a quoted name, got {value!r}") from None
    if not _documents(text) and not fields:
        raise UsageError("the file is empty")

    # Splitting gives the text before the first comment, and then each number and its text.
    pieces = ["1", *_BLOCK_COMMENT.split(text)]
    faults = []
    for number, block_text in zip(pieces[::2], pieces[1::2], strict=True):
        # This also validates the entries.
        if not read_timetable(f"{block_text}\n"):
            continue
        for entry in _documents(block_text)[0]:
            faults.append({**entry, "block": max(1, int(number))})
    return {**fields, "faults": faults}


def _steps(entries: list[dict[str, Any]], block: int) -> Iterator[Step]:
    """Convert the entries of one block's schedule to steps; raises UsageError."""
    for fields, entry in zip(entries, read_timetable(entries), strict=True):
        options = [
            (key, value) for key, value in fields.items() if key not in ("at", "for", *KINDS)
        ]
        for_us = 0
        if entry.lasts_s is not None:
            # A duration must not be rounded to 0, which would mean that the fault has no end.
            for_us = max(1, round(entry.lasts_s * SECOND))
        yield Step(
            at_us=round(entry.at_s * SECOND),
            for_us=for_us,
            fault=entry.kind.name,
            places=entry.places,
            options=tuple(options),
            block=block,
        )
