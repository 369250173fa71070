"""Compares the settings of an imitated program with a table of what the imitation does; pure.

A table has an entry for each flag, variable or field that the real program knows.  A setting
without effect is described as "SETTING (what happens instead)", and so is one without an entry.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.flags import is_flag, split_flag

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

# Keeps a note readable if a value is a whole document.
MAX_SHOWN: Final = 60


class Fixed(NamedTuple):
    """A setting that cannot be changed: ``instead`` says what happens with any value.

    ``agrees`` has the values that ask for just that, in any case, separated by spaces.  If the
    setting ``restricts`` data or traffic, the program fails with any other value, and ``instead``
    says why.
    """

    instead: str
    agrees: str = ""
    restricts: bool = False


# The imitation applies the setting, or no value of it makes a difference.
ACCEPTED: Final = Fixed("")
UNKNOWN: Final = Fixed("Podwire does not know it")
USUAL_LOG: Final = "the log keeps its usual detail and format"
# By name; a name that ends in "*" covers the names that begin with it and have no entry.
type Table = Mapping[str, Fixed]


def each_of(names: str, entry: Fixed = ACCEPTED) -> dict[str, Fixed]:
    """Return a table with one entry for all names, which are separated by spaces."""
    return dict.fromkeys(names.split(), entry)


def entry_of(table: Table, name: str) -> Fixed:
    """Return the entry of a name, or else that of its longest prefix."""
    if name in table:
        return table[name]
    patterns = (each for each in table if each.endswith("*") and name.startswith(each[:-1]))
    return table.get(max(patterns, key=len, default=""), UNKNOWN)


def ignored(entry: Fixed, value: Any, name: str, sign: str = "=", place: str = "") -> Iterator[str]:
    """Describe a setting, unless its value agrees or is empty.

    The value is shown only if another one would agree, which leaves out keys and passwords.
    """
    text = value if isinstance(value, str) else json.dumps(value, default=str)
    if entry == ACCEPTED or (entry != UNKNOWN and value in (None, "", [], {})):
        return
    if text.lower() in entry.agrees.lower().split():
        return
    if entry.agrees:
        text = " ".join(text.split())
        name += sign + (text if len(text) <= MAX_SHOWN else f"{text[:MAX_SHOWN]}…")
    yield f"{name}{place and f' in {place}'} ({entry.instead})"


def reject_restrictions(table: Table, variables: Mapping[str, str]) -> None:
    """Raise UsageError for a variable that asks for a restriction which is not emulated."""
    for name, value in variables.items():
        entry = entry_of(table, name)
        for text in ignored(entry, value, f"the variable {name}") if entry.restricts else ():
            raise UsageError(f"cannot apply {text}; remove it to run without that protection")


def ignored_fields(document: Mapping[Any, Any], table: Table, file: str) -> Iterator[str]:
    """Describe the fields of a document; the table has dotted paths, whose case is irrelevant."""
    folded = {path.lower(): entry for path, entry in table.items()}

    def below(section: Mapping[Any, Any], prefix: str) -> Iterator[str]:
        for key, value in section.items():
            path = f"{prefix}{key}"
            is_section = any(each.startswith(f"{path.lower()}.") for each in folded)
            if is_section and isinstance(value, dict | None):
                yield from below(value or {}, f"{path}.")
            else:
                yield from ignored(entry_of(folded, path.lower()), value, path, ": ", file)

    return below(document, "")


def flags_of(words: Sequence[str], switches: Collection[str] = ()) -> list[tuple[str, str]]:
    """Return the flags with their values, and each other word with the name "".

    A flag takes the next word, unless it is one of the ``switches`` or that word is a flag.
    """
    found, unread = [], list(words)
    while unread:
        word = unread.pop(0)
        name, value = split_flag(word)
        if not name:
            value = word
        elif value is None:
            has_value = name not in switches and bool(unread) and not is_flag(unread[0])
            value = unread.pop(0) if has_value else "true"
        found.append((name, value))
    return found


def ignored_flags(flags: Sequence[tuple[str, str]], table: Table) -> Iterator[str]:
    """Describe the result of ``flags_of``."""
    for name, value in flags:
        if name:
            yield from ignored(entry_of(table, name), value, f"the flag --{name}")
        else:
            yield f"the argument {value} ({UNKNOWN.instead})"
