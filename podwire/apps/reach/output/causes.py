"""Reduces the causes of many closed connections to the few that really differ.

A cause names a policy and what it allows, and then what one client or target lacks.  Only the
first part is common to a group.
"""

from __future__ import annotations

import re
from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.core.report import Connection

MAX_CAUSES: Final = 3
# For example "; shop/pod/a has the label app=a", or ", so TCP 80 from a to b is dropped".
_ABOUT_ONE_PEER: Final = re.compile(
    r"; (?:\S+|cluster DNS|the outside(?: host)?) "
    r"(?:has (?:the|no) (?:label|address)|has \S+=|is in namespace|is not on the pod network)"
    r"[^;]*?(?= \(no rule of |;|$)"
    r"|, so [^;]* is dropped$"
)


class _Wording(NamedTuple):
    """A cause with the names of its client and target, and without them."""

    specific: str
    general: str


def shared_causes(connections: Sequence[Connection]) -> tuple[str, ...]:
    """Return the causes of a group's connections, the most frequent one first."""
    causes = {row.cause for row in connections} - {""}
    if len(causes) <= 1:
        return tuple(causes)
    has_many_sources = len({row.source for row in connections}) > 1
    has_many_targets = len({row.target for row in connections}) > 1
    # The wordings of each cause, by its sorted words: a policy's rules are listed in the order of
    # their closeness to the client, so that order differs.
    wordings: dict[tuple[str, ...], list[_Wording]] = defaultdict(list)
    for row in connections:
        if not row.cause:
            continue
        general = specific = _ABOUT_ONE_PEER.sub("", row.cause)
        if has_many_sources:
            general = _renamed(general, row.source, "the client")
        if has_many_targets:
            general = _renamed(general, row.target, "the target")
        wordings[_sorted_words(general)].append(_Wording(specific, general))
    shown = []
    for alike in sorted(wordings.values(), key=len, reverse=True):
        has_same_names = len({_sorted_words(wording.specific) for wording in alike}) == 1
        shown.append(alike[0].specific if has_same_names else alike[0].general)
    if len(shown) > MAX_CAUSES + 1:
        shown[MAX_CAUSES:] = [f"{len(shown) - MAX_CAUSES} more, which --ungrouped shows"]
    return tuple(shown)


def _sorted_words(cause: str) -> tuple[str, ...]:
    return tuple(sorted(word.rstrip(",;") for word in cause.split(" ")))


def _renamed(cause: str, name: str, role: str) -> str:
    """Replace a name where it is a whole word, and not the start of a longer name."""
    words = cause.split(" ")
    for index, word in enumerate(words):
        if word.rstrip(",;:") == name:
            words[index] = role + word[len(name) :]
    return " ".join(words)
