"""Completion indexes, and their short form ``0-2,5``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.client.meta import annotations_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

INDEX: Final = "batch.kubernetes.io/job-completion-index"


def index_of(pod: Mapping[str, Any], completions: int) -> int | None:
    """The completion index of a pod; None for none, or one beyond ``completions``."""
    text = annotations_of(pod).get(INDEX, "")
    if not re.fullmatch(r"\d{1,10}", text, re.ASCII) or int(text) >= completions:
        return None
    return int(text)


def parse_indexes(text: str | None, completions: int) -> tuple[range, ...]:
    """The indexes below ``completions`` that a text names; none for a malformed one."""
    found: list[range] = []
    for part in filter(None, (text or "").split(",")):
        ends = re.fullmatch(r"(\d{1,10})(?:-(\d{1,10}))?", part, re.ASCII)
        if ends is None:
            return ()
        found.append(range(int(ends[1]), min(int(ends[2] or ends[1]) + 1, completions)))
    return tuple(found)


def format_indexes(indexes: Iterable[int]) -> str:
    """Runs of three and more are written with a hyphen."""
    parts: list[str] = []
    ordered = sorted(indexes)
    at = 0
    while at < len(ordered):
        last = at
        while last + 1 < len(ordered) and ordered[last + 1] == ordered[last] + 1:
            last += 1
        if last - at > 1:
            parts.append(f"{ordered[at]}-{ordered[last]}")
        else:
            parts += map(str, ordered[at : last + 1])
        at = last + 1
    return ",".join(parts)
