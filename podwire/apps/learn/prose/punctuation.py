"""Turns backslashes, asterisks and underscores that are part of a word back into text (pure).

This takes linear time: each token is read once for each of at most ``MAX_NESTING`` enclosing spans.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from markdown_it.token import Token

# Of emphasis.  The markers of deeper spans stay text, which also bounds the syntax tree's depth.
MAX_NESTING: Final = 8
# Before any other character, as in 'kubernetes\.io', a backslash is text.
_ESCAPED: Final = frozenset("`*_[]#")


def keep_literal_punctuation(tokens: Sequence[Token], levels: int = MAX_NESTING) -> None:
    """Edit the tokens of a paragraph, in which emphasis may be nested ``levels`` deep."""
    following = _following_characters(tokens)
    previous = ""
    # The index of each open span, and the character before it.
    openings: list[tuple[int, str]] = []
    for index, token in enumerate(tokens):
        if token.children:  # an image's description
            keep_literal_punctuation(token.children, levels - len(openings))
        elif token.type == "text_special" and token.content not in _ESCAPED:
            token.content = token.markup
        elif token.type in ("em_open", "strong_open"):
            openings.append((index, previous))
        elif token.type in ("em_close", "strong_close"):
            start, before = openings.pop()
            if (
                len(openings) >= levels
                or _is_in_word(before, following[index])
                or not _has_words(token.markup, tokens[start + 1 : index])
            ):
                for each in (tokens[start], token):
                    each.type, each.content, each.nesting = "text", each.markup, 0
        previous = _text(token)[-1:] or previous


def _text(token: Token) -> str:
    return " " if token.type.endswith("break") else token.content


def _following_characters(tokens: Sequence[Token]) -> list[str]:
    """Return the two characters after each token."""
    following, characters = [], ""
    for token in reversed(tokens):
        following.append(characters)
        characters = (_text(token) + characters)[:2]
    return following[::-1]


def _is_in_word(before: str, after: str) -> bool:
    """Recognize a span by its neighbors, as in ``2*3*4`` and ``10.*.0.*``."""
    return bool(re.match(r"[\w./=]", before) or re.match(r"[./]?\w", after))


def _has_words(markup: str, inside: Sequence[Token]) -> bool:
    """Distinguish emphasized words from ``*.*`` and ``__name__``."""
    text = "".join(map(_text, inside))
    if markup == "__" and " " not in text:
        return False
    return not re.match(r"\.|\W*\Z", text)
