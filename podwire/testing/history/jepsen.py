"""Formats a history as Jepsen does: one EDN map for each invocation and completion (pure)."""

from __future__ import annotations

import itertools
import json
import math
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.testing.history.operations import Operation


def format_history(events: Iterable[Operation]) -> Iterator[str]:
    """Yield the lines; ``events`` has each operation where it began, and again where it ended.

    Failed operations and reads without a result are omitted: they cannot affect linearizability,
    and a checker might treat them as successful.
    """
    new_processes = itertools.count()
    idle: list[int] = []
    active: dict[Operation, int] = {}
    for operation in events:
        may_have_written = operation.is_write and operation.outcome == "unknown"
        has_result = operation.outcome == "ok" and operation._has_value
        if not has_result and not may_have_written:
            continue
        if operation not in active:
            active[operation] = idle.pop() if idle else next(new_processes)
            yield _line(active[operation], "invoke", operation)
        elif may_have_written:
            # It can still take effect, so its process is never used again.
            yield _line(active.pop(operation), "info", operation)
        else:
            idle.append(active.pop(operation))
            yield _line(idle[-1], "ok", operation)
    for operation, process in active.items():
        yield _line(process, "info", operation)


def _line(process: int, kind: str, operation: Operation) -> str:
    fields = [f":process {process}", f":type :{kind}", f":f :{operation.function}"]
    if operation.key is not None:
        fields.append(f":key {_edn(operation.key)}")
    value = operation.value if operation.is_write or kind == "ok" else None
    fields.append(f":value {_edn(value)}")
    return "{" + ", ".join(fields) + "}\n"


def _edn(value: object) -> str:
    match value:
        case None:
            return "nil"
        case bool() | int() | str():
            return json.dumps(value)
        case float() if math.isfinite(value):
            return json.dumps(value)
        case bytes():
            return json.dumps(value.decode(errors="surrogateescape"))
        case list() | tuple():
            return "[" + " ".join(map(_edn, value)) + "]"
        case set() | frozenset():
            return "#{" + " ".join(sorted(map(_edn, value))) + "}"
        case dict():
            return "{" + ", ".join(f"{_edn(key)} {_edn(item)}" for key, item in value.items()) + "}"
    raise UsageError(
        f"history: cannot export {value!r}; record finite numbers, strings, bytes, None, or lists, "
        "sets and dictionaries of these"
    )
