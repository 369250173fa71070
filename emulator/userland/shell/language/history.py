"""The commands that an interactive shell has read."""

from __future__ import annotations

from typing import Final, NamedTuple

MAX_HISTORY_COMMANDS: Final = 500  # as in bash
# A pasted manifest is one command.
MAX_HISTORY_CHARS: Final = 1024 * 1024


class History(NamedTuple):
    """The most recent commands, oldest first; ``first`` is the number of the oldest."""

    commands: tuple[str, ...] = ()
    first: int = 1

    def with_command(self, command: str) -> History:
        """Return the history after one more command, without those beyond the limits."""
        commands = (*self.commands, command)
        dropped = max(len(commands) - MAX_HISTORY_COMMANDS, 0)
        size = sum(map(len, commands[dropped:]))
        while size > MAX_HISTORY_CHARS:
            size -= len(commands[dropped])
            dropped += 1
        return History(commands[dropped:], self.first + dropped)
