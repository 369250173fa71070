"""Finds the commands in a lesson's text (pure)."""

from __future__ import annotations

from dataclasses import dataclass

from podwire.apps.learn.prose.dialect import is_shell_block, parse
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.language.parse import parse as parse_script
from podwire.emulator.userland.shell.language.tokens import IncompleteError


@dataclass(frozen=True)
class ShownCommand:
    """A command in a shell block, with the words after the block's language."""

    text: str
    must_fail: bool = False  # ```sh fails
    is_interactive: bool = False  # ```sh interactive

    @property
    def is_complete(self) -> bool:
        """Whether a shell runs it without waiting for more lines."""
        return is_complete(self.text)


def commands_in(text: str) -> list[ShownCommand]:
    """Return the commands of all shell blocks in a Markdown text."""
    return [
        ShownCommand(command, "fails" in block.info.split(), "interactive" in block.info.split())
        for block in filter(is_shell_block, parse(text).walk())
        for command in split(block.content)
    ]


def split(script: str) -> list[str]:
    """Return the complete commands of a script, each with its continuation lines or heredoc.

    A shell that is given one of them runs nothing before the final newline.  A line that begins a
    command without an end, such as one with a lone quote, counts as a command.
    """
    lines, commands, start = script.split("\n"), [], 0
    while start < len(lines):
        ends = range(start + 1, len(lines) + 1)
        end = next((each for each in ends if is_complete("\n".join(lines[start:each]))), start + 1)
        commands.append("\n".join(lines[start:end]).strip())
        start = end
    return [command for command in commands if command]


def is_complete(script: str) -> bool:
    """Return whether a shell would not wait for more text."""
    try:
        parse_script(script, more=True)
    except UsageError as error:
        return not isinstance(error, IncompleteError)
    return True
