"""The table of all commands."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.commands import (
    connection,
    hashes,
    keys,
    lists,
    management,
    publishing,
    replication,
    sets,
    sorted_sets,
    sorting,
    strings,
    transactions,
)
from podwire.emulator.userland.redis.core.commands.connection import NO_REPLY

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.userland.redis.core.call import Command

__all__ = ["COMMANDS", "NO_REPLY"]

COMMANDS: Final[Mapping[str, Command]] = {
    **strings.COMMANDS,
    **lists.COMMANDS,
    **hashes.COMMANDS,
    **sets.COMMANDS,
    **sorted_sets.COMMANDS,
    **keys.COMMANDS,
    **sorting.COMMANDS,
    **connection.COMMANDS,
    **transactions.COMMANDS,
    **publishing.COMMANDS,
    **management.COMMANDS,
    **replication.COMMANDS,
}
