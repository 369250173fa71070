"""A session's state: how its cluster began, and each input with its time.

The cluster is deterministic, so the log restores it.  Reload, undo, links and the file that a
learner hands in are all such logs.  ``log_format`` reads and writes them.
"""

from __future__ import annotations

import enum
import hashlib
import zlib
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

# A browser's storage holds about five million characters for a whole site.
MAX_INPUTS: Final = 5000
MAX_TEXT_CHARS: Final = 1_000_000
MAX_DURATION_MS: Final = 24 * 3600 * 1000
MAX_TERMINALS: Final = 4


class Kind(enum.StrEnum):
    """What the user did."""

    # In a terminal: a line that begins a command, and one that continues it or that it reads.
    COMMAND = "command"
    LINE = "line"
    INTERRUPT = "interrupt"
    END_OF_INPUT = "end-of-input"
    OPEN = "open"
    CLOSE = "close"
    # In the editor's dialog.
    SAVE = "save"
    CANCEL = "cancel"
    # On the map; the text is the body of the request.
    ACTION = "action"
    PROBE = "probe"
    # The map's packet list; the text is the query of its stream.
    CAPTURE = "capture"
    END_OF_CAPTURE = "end-of-capture"
    # The page's buttons.
    CHECK = "check"
    SKIP = "skip"
    HINT = "hint"
    SOLUTION = "solution"


LINES: Final = frozenset((Kind.COMMAND, Kind.LINE))
WITH_TEXT: Final = LINES | {Kind.SAVE, Kind.ACTION, Kind.PROBE, Kind.CAPTURE}
_UNDONE: Final = frozenset((Kind.COMMAND, Kind.ACTION, Kind.SKIP))


class Digest(NamedTuple):
    """The length and the CRC-32 of some output, by which a replay notices a difference."""

    chars: int = 0
    checksum: int = 0

    def extended(self, text: str) -> Digest:
        """Return the digest of the same output, followed by ``text``."""
        checksum = zlib.crc32(text.encode(errors="replace"), self.checksum)
        return Digest(self.chars + len(text), checksum)


class Moment(NamedTuple):
    """A time since the cluster was ready, and the output between the previous input and then."""

    at_ms: int = 0
    output: Digest = Digest()


@dataclass(frozen=True)
class Input:
    """One thing that the user did."""

    kind: Kind
    text: str = ""
    terminal: int = 0
    moment: Moment = Moment()  # noqa: RUF009  (it is immutable)


@dataclass(frozen=True)
class Origin:
    """The cluster that a session began with: a lesson's, or the playground of a pod network."""

    lesson: str = ""
    # Identifies the lesson's text, which a log does not contain: a learner could change its checks.
    lesson_hash: str = ""
    network: str = ""
    # Whether the playground has system pods; sessions stored before 0.5.0 have none.
    system_pods: bool = False
    # Whether the cluster enforces what those of 0.7.0 and earlier did not; see ``origin``.
    is_enforcing: bool = False
    seed: int = 0
    # The versions that recorded the session, which explain a replay that differs.
    podwire: str = ""
    python: str = ""


@dataclass(frozen=True)
class InputLog:
    """A session up to the moment ``end``."""

    origin: Origin
    inputs: tuple[Input, ...] = ()
    end: Moment = Moment()  # noqa: RUF009  (it is immutable)

    def undone(self) -> InputLog:
        """Return the session as it was before its last command, action of the map, or skip."""
        for index, each in reversed([*enumerate(self.inputs)]):
            if can_undo(each):
                return replace(self, inputs=self.inputs[:index], end=each.moment)
        return self


def can_undo(entry: Input) -> bool:
    """Return whether undoing stops at this input."""
    return entry.kind in _UNDONE and (entry.kind is not Kind.COMMAND or bool(entry.text.strip()))


def hash_of_lesson(source: str) -> str:
    """Return the value of ``Origin.lesson_hash``, which is the same for all line endings."""
    text = "\n".join(source.splitlines())
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]
