"""Options as Go's package flag reads them: ``-name=value``, ``-name value``, ``-name``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_TRUTH: Final = {"true": True, "1": True, "t": True, "false": False, "0": False, "f": False}


class FlagError(PodwireError):
    """An option that is unknown or has no valid value; the texts are Go's."""


@dataclass(frozen=True, slots=True)
class Flags:
    """The values of options, and the arguments after them."""

    values: Mapping[str, Any]
    arguments: tuple[str, ...]

    def is_set(self, name: str) -> bool:
        """The value of a truth option."""
        return bool(self.values[name])

    def text(self, name: str) -> str:
        """The value of an option."""
        return str(self.values[name])

    def texts(self, name: str) -> list[str]:
        """The values of an option that can be repeated."""
        return list(self.values[name])


def parse_flags(argv: Sequence[str], defaults: Mapping[str, Any]) -> Flags:
    """Read options up to the first argument; ``defaults`` has all of them.

    The type of an option is that of its default: truth, text, or a list for a repeated one.
    Raises FlagError.
    """
    values = dict(defaults)
    rest = list(argv)
    while rest and rest[0].startswith("-") and rest[0] != "-":
        word = rest.pop(0)
        if word == "--":
            break
        name, has_value, value = word.lstrip("-").partition("=")
        if name not in defaults:
            raise FlagError(f"flag provided but not defined: -{name}")
        if isinstance(defaults[name], bool):
            if has_value and value.lower() not in _TRUTH:
                raise FlagError(f'invalid boolean value "{value}" for -{name}: parse error')
            values[name] = _TRUTH[value.lower()] if has_value else True
            continue
        if not has_value:
            if not rest:
                raise FlagError(f"flag needs an argument: -{name}")
            value = rest.pop(0)
        values[name] = [*values[name], value] if isinstance(defaults[name], list) else value
    return Flags(values, tuple(rest))
