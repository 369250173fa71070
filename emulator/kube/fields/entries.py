"""The kinds of entry in the table of fields."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

REASON: Final = "NotEmulated"


class NotEmulated(NamedTuple):
    """A field that draws a warning.  The entry covers everything below the field."""

    effect: str
    """What happens instead."""
    values: tuple[object, ...] = ()
    """The values that draw the warning; if there are none, every value that sets the field."""
    only_with: str = ""
    """Another field of the same structure, without which there is no warning."""
    by_control_plane: bool = False
    """Whether only the built-in control plane ignores the field, so the real one needs no warning.

    Otherwise a component that runs with both ignores it, such as the kubelet."""
    reason: str = REASON
    """The reason of its Event."""
    closes: bool = False
    """Whether the field restricts or shares data or traffic, so that its object does not work."""


class Implemented(NamedTuple):
    """A field that has its effect or, in a status, is reported."""

    module: str
    """The module or package below ``podwire`` that uses the field by its name."""
    fields: Fields | None = None
    """The entries of a structure, or of the structures in a list."""
    gap: NotEmulated | None = None
    """The values that are an exception."""
    limit: str = ""
    """An exception that depends on more than the object, for the manual."""


class Harmless(NamedTuple):
    """A field that cannot change a result.  The entry covers everything below the field."""

    reason: str
    gap: NotEmulated | None = None
    """The values that are an exception."""


class Structure(NamedTuple):
    """A structure that no module reads, and whose fields differ in whether they matter."""

    fields: Fields


class Unreported(NamedTuple):
    """A field of a status that stays empty.  Users do not write it, so it draws no warning."""

    by_control_plane: bool = False


type Entry = Implemented | Harmless | NotEmulated | Structure | Unreported
type Fields = Mapping[str, Entry]


def used_by(module: str, names: str = "", /, **structures: Fields) -> dict[str, Entry]:
    """Return the entries of fields that one module implements.

    ``names`` are the plain fields, separated by spaces; ``structures`` have fields of their own.
    """
    entries: dict[str, Entry] = dict.fromkeys(names.split(), Implemented(module))
    for name, fields in structures.items():
        entries[name] = Implemented(module, fields)
    return entries


def each_of(names: str, entry: Entry) -> dict[str, Entry]:
    """Return the same entry for several fields, whose names are separated by spaces."""
    return dict.fromkeys(names.split(), entry)
