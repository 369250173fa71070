"""The request headers for ``--as``, ``--as-group`` and ``--as-uid``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

_HEADERS: Final = {
    "as": "Impersonate-User",
    "as-uid": "Impersonate-Uid",
    "as-group": "Impersonate-Group",
}


def impersonation_headers(args: Arguments) -> list[tuple[str, str]]:
    """Return the names and values of the headers; raises UsageError."""
    given = [(flag, args.text(flag)) for flag in ("as", "as-uid") if args.text(flag)]
    given += [("as-group", group) for group in args.options.get("as-group", ())]
    if given and not args.text("as"):
        raise UsageError(f"--{given[0][0]} requires --as, the user to impersonate")
    for flag, value in given:
        if not value.isprintable():
            raise UsageError(f"invalid argument {value!r} for --{flag}: it must be printable text")
    return [(_HEADERS[flag], value) for flag, value in given]
