"""Command lines in the syntax of Go's package ``flag``; ``pflags.py`` has that of ``pflag``.

A flag is ``-name=value`` or ``-name value``, and a second dash makes no difference.  A boolean flag
is ``-name`` or ``-name=false``, and never takes the next word.  Flags end at the first other word.

``parse_flags`` is for an imitation that declares all flags of its program.  Most imitations of
images implement only a few, and must still run with the others.  They cannot know which of the
other words are values, so ``flag_value`` and ``has_switch`` search the whole command line.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.booleans import parse_bool

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# The word after which no word is a flag.
END_OF_FLAGS: Final = "--"


class FlagError(UsageError):
    """A Go program rejects its command line; the message is that of its library."""


class Flags(NamedTuple):
    """The values of all flags, and the arguments after them."""

    values: Mapping[str, Any]
    arguments: tuple[str, ...]

    def is_set(self, name: str) -> bool:
        """Return the value of a boolean flag."""
        return bool(self.values[name])

    def text(self, name: str) -> str:
        """Return the value of a string flag."""
        return str(self.values[name])

    def texts(self, name: str) -> list[str]:
        """Return the values of a flag that can be repeated."""
        return list(self.values[name])


def is_flag(word: str) -> bool:
    """Return whether a word looks like a flag; a single dash is an argument."""
    return word.startswith("-") and word != "-"


def split_flag(word: str) -> tuple[str, str | None]:
    """Return the name in a word, and the value after its first "=", or None without that sign.

    The name is empty if the word is no flag.
    """
    if not is_flag(word):
        return "", None
    name, equals, value = word.lstrip("-").partition("=")
    return name, value if equals else None


def parse_flags(argv: Sequence[str], defaults: Mapping[str, Any]) -> Flags:
    """Read the flags before the first argument; raise FlagError for an unknown or invalid one.

    ``defaults`` declares all flags.  The type of a flag is that of its default: a boolean, a
    string, or a list for a flag that can be repeated.
    """
    values = dict(defaults)
    unread = list(argv)
    while unread and is_flag(unread[0]):
        word = unread.pop(0)
        if word == END_OF_FLAGS:
            break
        name, value = split_flag(word)
        if name not in defaults:
            raise FlagError(f"flag provided but not defined: -{name}")
        if isinstance(defaults[name], bool):
            values[name] = _boolean(name, value)
            continue
        if value is None:
            if not unread:
                raise FlagError(f"flag needs an argument: -{name}")
            value = unread.pop(0)
        if isinstance(defaults[name], list):
            values[name] = [*values[name], value]
        else:
            values[name] = value
    return Flags(values, tuple(unread))


def _boolean(name: str, value: str | None) -> bool:
    if value is None:
        return True
    is_on = parse_bool(value.lower())
    if is_on is None:
        raise FlagError(f'invalid boolean value "{value}" for -{name}: parse error')
    return is_on


def flag_value(argv: Sequence[str], name: str, default: str) -> str:
    """Return the last value of a string flag anywhere in a command line, or else the default."""
    result = default
    for index, word in enumerate(argv):
        flag, value = split_flag(word)
        if flag != name:
            continue
        if value is not None:
            result = value
        elif index + 1 < len(argv):
            result = argv[index + 1]
    return result


def has_switch(argv: Sequence[str], name: str) -> bool:
    """Return whether the last use of a boolean flag turns it on; an invalid value does not."""
    for word in reversed(argv):
        flag, value = split_flag(word)
        if flag == name:
            return value is None or parse_bool(value) is True
    return False
