"""Estimates the widths of texts, and shortens names and addresses until they fit.

The picture is laid out without a browser, so the font is unknown.  The estimates are those of a
wide font; in a narrower one, a text merely leaves some room.
"""

from __future__ import annotations

import functools
import re
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

# The font sizes of the styles in map.css.
NORMAL_SIZE: Final = 12
MEDIUM_SIZE: Final = 14
LARGE_SIZE: Final = 16
# The pods of several viewers' pictures, whose names are shortened again for each frame.
MAX_CACHED_NAMES: Final = 1024

# The widths of characters, as shares of the font size.
_WIDTHS: Final = {
    **dict.fromkeys(" .,:;·/|'ijlIJ", 0.34),
    **dict.fromkeys("!()[]-frt", 0.42),
    **dict.fromkeys("csz", 0.55),
    **dict.fromkeys("ABCDGHKNOQRUVXZ", 0.79),
    **dict.fromkeys("w#&+<=>^~✕→↔±", 0.84),
    **dict.fromkeys("mMW@%…", 1.0),
}
_USUAL_WIDTH: Final = 0.64
# East Asian scripts and most symbols come after this character.
_FIRST_WIDE_CHARACTER: Final = "\u1100"
_BOLD_FACTOR: Final = 1.14
# No character is narrower than a third of the font size, which bounds the search for a length.
_MAX_CHARACTERS_PER_EM: Final = 3
_MIN_CHARACTER_WIDTH: Final = NORMAL_SIZE / _MAX_CHARACTERS_PER_EM
# What controllers append to a workload's name: a template's hash, and a random suffix.
_GENERATED: Final = re.compile(r"(-[b-df-hj-np-tv-xz0-9]{6,10})?-[b-df-hj-np-tv-xz2-9]{5}$")
# The groups at the start of an IPv6 address that are never left out.
_MIN_PREFIX_GROUPS: Final = 2
# The shares of the width that the part after a gap may take, in the order of preference.
_TAIL_SHARES: Final = (0.6, 0.8)


def width_of(text: str, size: float = NORMAL_SIZE, *, bold: bool = False) -> float:
    """Estimate the width of a text."""
    width = sum(map(_character_width, text)) * size
    return width * _BOLD_FACTOR if bold else width


def _character_width(character: str) -> float:
    if character in _WIDTHS:
        return _WIDTHS[character]
    if character < _FIRST_WIDE_CHARACTER:
        return _USUAL_WIDTH
    return 1.0


def fit(text: str, width: float, size: float = NORMAL_SIZE, *, bold: bool = False) -> str:
    """Shorten a text in its middle, because similar names differ at their ends."""
    short = text
    kept = min(len(text), int(width / size * _MAX_CHARACTERS_PER_EM))
    while kept > 0:
        if width_of(short, size, bold=bold) <= width:
            return short
        kept -= 1
        tail = kept // 3
        short = f"{text[: kept - tail]}…{text[len(text) - tail :]}"
    return ""


def fit_address(address: str, width: float) -> str:
    """Shorten an address or a prefix, or return "" if too little of it would remain."""
    shorter = _without_middle_groups if ":" in address else _without_first_octets
    for short in (address, *shorter(address)):
        if width_of(short) <= width:
            return short
    return ""


def _without_first_octets(address: str) -> Iterator[str]:
    """Yield the ends of an IPv4 address, because a cluster's have their start in common."""
    for separator in re.finditer(r"\w\.(?=\w)", address):
        yield f"…{address[separator.end() :]}"


def _without_middle_groups(address: str) -> Iterator[str]:
    """Yield an IPv6 address with ever fewer groups; its prefix and its last group always stay.

    The prefix tells a pod's address from a node's or a Service's, and the end tells pods apart.
    """
    groups = address.split(":")
    for end in range(len(groups) - 2, _MIN_PREFIX_GROUPS - 1, -1):
        # An empty group is the "::" of the address, which must not stand beside the gap.
        if groups[end - 1]:
            yield f"{':'.join(groups[:end])}…{groups[-1]}"


def workload_of(pod: str) -> str:
    """Return a pod's name without the parts that its controllers generated."""
    return _GENERATED.sub("", pod) or pod


@functools.lru_cache(maxsize=MAX_CACHED_NAMES)
def fit_pod(name: str, width: float, workloads: frozenset[str] = frozenset()) -> str:
    """Shorten a pod's name so that it cannot be taken for one of the other ``workloads``.

    As the width shrinks, ``shop-frontend-7d9c5b8f4d-zhqgs`` becomes ``shop-frontend-…zhqgs``,
    ``shop-frontend…`` and ``shop-fr…``.  Next to ``shop-frontdesk``, the last one would be
    ambiguous, so the name gets a gap in its middle and keeps the part that differs.
    """
    if width_of(name) <= width:
        return name
    workload = workload_of(name)
    if workload == name:
        usual = fit(name, width)
    else:
        for short in (f"{workload}-…{name[-5:]}", f"{workload}…{name[-3:]}", f"{workload}…"):
            if width_of(short) <= width:
                return short
        usual = _start_of(workload, width, suffix="…")
    others = workloads - {workload}
    if width_of(usual) <= width and not _is_ambiguous(usual, others):
        return usual
    for short in _with_gaps(workload, width):
        if width_of(short) <= width and not _is_ambiguous(short, others):
            return short
    return usual


def _is_ambiguous(short: str, others: frozenset[str]) -> bool:
    """Return whether a shortened name could also stand for one of the other workloads."""
    pattern = short.replace("…", "*")
    return any(fnmatchcase(other, pattern) for other in others)


def _with_gaps(workload: str, width: float) -> Iterator[str]:
    """Yield the ways to leave out the middle of a name, starting with the most readable one."""
    # The part after the gap starts as late as possible, and preferably with a word.
    from_the_end = range(len(workload) - 1, 0, -1)
    tail_starts = sorted(from_the_end, key=lambda index: workload[index - 1] != "-")
    for share in _TAIL_SHARES:
        for index in tail_starts:
            tail = _start_of(workload[index:], width * share)
            if tail:
                head = _start_of(workload[:index], width - width_of(tail), suffix="…")
                yield (head or "…") + tail


def _start_of(text: str, width: float, suffix: str = "") -> str:
    """Return a text followed by ``suffix``, or else as much of its start as fits before "…"."""
    if width_of(text + suffix) <= width:
        return text + suffix
    longest = min(len(text), int(width / _MIN_CHARACTER_WIDTH))
    for kept in range(longest, 0, -1):
        short = f"{text[:kept]}…"
        if width_of(short) <= width:
            return short
    return ""
