"""Parses a lesson's text: CommonMark with tables, without HTML (pure).

Lesson files stored before 0.4.0 have plain text, so the parser differs from CommonMark where that
would remove characters from such a text, or join its indented commands to a paragraph.
"""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, Final

from markdown_it import MarkdownIt
from markdown_it.rules_block import lheading, paragraph
from markdown_it.tree import SyntaxTreeNode

from podwire.apps.learn.prose.punctuation import keep_literal_punctuation

if TYPE_CHECKING:
    from markdown_it.rules_block import StateBlock
    from markdown_it.rules_core import StateCore

SHELL_LANGUAGES: Final = frozenset(("sh", "bash", "shell", "zsh"))
# A path without a scheme or a host.
IMAGE_FILE: Final = re.compile(r"[\w%.-][\w%./-]*\.(png|jpe?g|gif|svg|webp)", re.IGNORECASE)
_LINK: Final = re.compile(r"https?://|mailto:|#", re.IGNORECASE)
_FENCE_OR_ITEM: Final = re.compile(r"```|~~~|([-*+]|\d+[.)]) ")


def parse(text: str) -> SyntaxTreeNode:
    """Return the root of the text's syntax tree."""
    return SyntaxTreeNode(_parser().parse(text))


def is_shell_block(node: SyntaxTreeNode) -> bool:
    """Return whether a node is indented code, or fenced code in a shell's language."""
    if node.type == "fence":
        return node.info.strip().partition(" ")[0].lower() in SHELL_LANGUAGES
    return node.type == "code_block"


class _Parser(MarkdownIt):
    def validateLink(self, url: str) -> bool:  # noqa: N802
        """Accept a target; the markup of a link or image with any other target stays text."""
        return bool(_LINK.match(url) or IMAGE_FILE.fullmatch(url))


@functools.cache
def _parser() -> MarkdownIt:
    parser = _Parser("commonmark", {"html": False}).enable("table").disable("entity")
    parser.block.ruler.before("table", "indented_commands", _indented_commands)
    parser.block.ruler.before("lheading", "paragraph_before_commands", _paragraph_before_commands)
    parser.core.ruler.before("text_join", "literal_punctuation", _keep_literal_punctuation)
    return parser


def _starts_commands(state: StateBlock, line: int) -> bool:
    if state.level or state.isEmpty(line) or not state.sCount[line]:
        return False
    return not _FENCE_OR_ITEM.match(state.src, state.bMarks[line] + state.tShift[line])


def _indented_commands(state: StateBlock, start: int, end: int, _silent: bool) -> bool:
    """Read lines with any indentation as code; CommonMark requires four spaces."""
    if not _starts_commands(state, start):
        return False
    indent, last = state.sCount[start], start
    for line in range(start + 1, end):
        if not state.isEmpty(line):
            if state.sCount[line] < indent:
                break
            last = line
    state.line = last + 1
    token = state.push("code_block", "code", 0)
    token.content = state.getLines(start, state.line, indent, True)
    token.map = [start, state.line]
    return True


def _paragraph_before_commands(state: StateBlock, start: int, end: int, silent: bool) -> bool:
    """End a paragraph at an indented line; CommonMark requires a blank line."""
    if state.level:
        return False
    # Many paragraphs can precede the next blank line, so each resumes the search of the last.
    line = max(start + 1, state.env.get("searched_until", 0))
    while line < end and not state.isEmpty(line) and not _starts_commands(state, line):
        line += 1
    state.env["searched_until"] = line
    if line >= end or state.isEmpty(line):
        return False
    line_max, state.lineMax = state.lineMax, line
    if not lheading(state, start, line, silent):
        paragraph(state, start, line, silent)
    state.lineMax = line_max
    return True


def _keep_literal_punctuation(state: StateCore) -> None:
    for block in state.tokens:
        keep_literal_punctuation(block.children or [])
