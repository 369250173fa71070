"""Splits an unfinished command line into words, and quotes text that continues it.

The shell's own lexer cannot do this: it rejects an open quote or parenthesis.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

_SPECIAL: Final = re.compile(r"""[ !"#$&'()*;<>?\[\\\]`{|}~]""")
_SPECIAL_IN_DOUBLE_QUOTES: Final = re.compile(r'["$\\`]')


@dataclass
class PartialCommand:
    """The simple command at the end of a line; its words have no quotes or redirections."""

    words: list[str] = field(default_factory=list)
    # The word at the cursor; None between words.
    word: str | None = None
    # The quote that is open.
    quote: str = ""
    # Whether the word is the file of a redirection.
    is_redirected: bool = False
    # Whether the word's value is unknown: it has an expansion, or is in a comment.
    is_opaque: bool = False

    def add(self, text: str, *, is_opaque: bool = False) -> None:
        """Append text to the current word."""
        self.word = (self.word or "") + text
        self.is_opaque |= is_opaque

    def end_word(self) -> None:
        """Finish the current word, if there is one."""
        if self.word is not None:
            if not self.is_redirected:
                self.words.append(self.word)
            self.word, self.is_redirected, self.is_opaque = None, False, False


def last_command(line: str) -> PartialCommand:
    """Return the innermost simple command that is unfinished at the end of a line."""
    command = PartialCommand()
    # The commands that enclose this one, each with the character that returns to it.
    enclosing: list[tuple[str, PartialCommand]] = []
    at = 0
    while at < len(line):
        char, following = line[at], line[at + 1 : at + 2]
        at += 1
        if char == command.quote:
            command.quote = ""
        elif command.quote == "'":
            command.add(char)
        elif char == "\\" and (not command.quote or following in '"$\\`'):
            command.add(following, is_opaque=not following)
            at += 1
        elif not command.quote and enclosing and char == enclosing[-1][0]:
            command = enclosing.pop()[1]
            command.add("$", is_opaque=True)
        elif char == "`" or char + following == "$(" or (char == "(" and not command.quote):
            enclosing.append(("`" if char == "`" else ")", command))
            command = PartialCommand()
            at += char == "$"
        elif command.quote or char not in " \t\n|&;<>'\"#":
            command.add(char, is_opaque=char == "$")
        elif char in "'\"":
            command.quote = char
            command.add("")
        elif char == "#" and command.word is None:
            return PartialCommand(is_opaque=True)
        elif char == "#":
            command.add(char)
        elif char in " \t":
            command.end_word()
        elif char in "<>" or char + following == "&>":
            if (command.word or "").isdigit():
                command.word = None  # a file descriptor
            command.end_word()
            command.is_redirected = following != "("
            at += following == "&"
        else:
            command = PartialCommand()
    return command


def quoted(text: str, quote: str) -> str:
    """Return text as it must be typed while this quote, or none, is open."""
    if quote == "'":
        return text.replace("'", "'\\''")
    return (_SPECIAL_IN_DOUBLE_QUOTES if quote else _SPECIAL).sub(r"\\\g<0>", text)
