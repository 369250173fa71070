"""Markdown that renders the same on a code host and in the site."""

from __future__ import annotations

import html
import re
import textwrap
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

WIDTH: Final = 120
# What help texts write without markup: `code`, 'quoted commands' and --options.
_CODE: Final = re.compile(
    r"`+([^`]+)`+|(?<![\w=])'([^']+)'(?!\w)|(?<![\w-])(--[a-z][a-z0-9-]*(?:=[\w-]+)?)"
)
# A program's name, or the first of a list of values: its case matters.
_LITERAL_START: Final = re.compile(
    r"(etcd|kind|kube|calicoctl|flannel|iptables)|\w+(,|\.\w|/|=| or |-\w+:)"
)


def notice(source: str) -> str:
    """Return the comment that marks text as generated."""
    return f"<!-- Generated from {source} by 'make generate'. Do not edit. -->"


def code(text: str) -> str:
    """Return a code span, also for a table cell."""
    # Renderers disagree about an escaped "|" in a code span.
    if "|" in text:
        return f"<code>{html.escape(text).replace('|', '&#124;')}</code>"
    return f"`{text}`"


def from_plain(text: str) -> str:
    """Convert one paragraph of a help text."""
    parts = _CODE.split(" ".join(text.split()))
    return "".join(
        code(part) if index % 4 else _escape(part) for index, part in enumerate(parts) if part
    )


def _escape(text: str) -> str:
    text = re.sub(r"[*\\]|(?<!\w)_|\](?=[(\[])", r"\\\g<0>", text)
    return html.escape(text, quote=False).replace("|", "&#124;")


def sentence(text: str) -> str:
    """Capitalize a help text and end it with a period."""
    if not _LITERAL_START.match(text):
        text = text[:1].upper() + text[1:]
    return text if not text or text.endswith(".") else f"{text}."


def paragraph(text: str) -> str:
    """Wrap one paragraph."""
    return textwrap.fill(text, WIDTH, break_long_words=False, break_on_hyphens=False)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table, or "" if it has no rows."""
    lines = [f"| {' | '.join(row)} |" for row in rows]
    head = [f"| {' | '.join(header)} |", "|" + "---|" * len(header)]
    return "\n".join(head + lines) if lines else ""


def between_markers(page: str, kind: str, blocks: Mapping[str, str]) -> str:
    """Put each block between ``<!-- KIND: NAME -->`` and ``<!-- end -->`` in a handwritten page.

    Raises ValueError if the page lacks the markers of a block.
    """
    marked = re.compile(rf"(<!-- {kind}: (\w+)\b[^\n]*-->\n).*?(<!-- end -->)", re.DOTALL)
    if missing := blocks.keys() - {match[2] for match in marked.finditer(page)}:
        raise ValueError(f"the page needs a table: <!-- {kind}: {min(missing)} -->")
    return marked.sub(lambda match: f"{match[1]}\n{blocks[match[2]]}\n\n{match[3]}", page)


def fenced(text: str, language: str) -> str:
    """Return a code block whose fence is longer than any in ``text``."""
    fence = "`" * max([3, *(len(each) + 1 for each in re.findall("`{3,}", text))])
    return f"{fence}{language}\n{text.rstrip()}\n{fence}"


def page(blocks: Iterable[str]) -> str:
    """Join the blocks that are not empty."""
    return "\n\n".join(block for block in blocks if block) + "\n"
