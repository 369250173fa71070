"""Lays out a lesson's text for a terminal (pure)."""

from __future__ import annotations

import textwrap
from typing import Final

from podwire.apps.learn.prose.commands import split
from podwire.apps.learn.prose.dialect import is_shell_block, parse

CODE_INDENT: Final = "  "


def for_terminal(text: str, indent: str = "") -> str:
    """Return the text as written, but with indented blocks in place of fenced ones."""
    lines = [textwrap.indent(line, indent) for line in text.split("\n")]
    blocks = [node for node in parse(text).walk() if node.type in ("fence", "code_block")]
    for block in reversed(blocks):
        assert block.map
        start, end = block.map
        # A block may begin on the line of a list's marker.
        marker = lines[start].partition(block.markup)[0].rstrip() if block.markup else ""
        lay_out = indent_commands if is_shell_block(block) else textwrap.indent
        code = lay_out(block.content.rstrip("\n"), indent + CODE_INDENT)
        lines[start:end] = [marker, code] if marker else [code]
    return "\n".join(lines)


def indent_commands(script: str, indent: str) -> str:
    """Indent a script, except for commands that would then change, such as a heredoc."""

    def indented(command: str) -> str:
        is_one_line = "\n" not in command.replace(" \\\n", "")
        return textwrap.indent(command, indent) if is_one_line else command

    return "\n".join(map(indented, split(script)))
