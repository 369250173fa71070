"""A MkDocs hook that tells a program's output from the code that a reader copies.

A ``text`` block is output, and a ``console`` block is commands with their output.  site.css wraps
both.  A ``text`` block with box-drawing characters is a diagram, which wrapping would destroy.
One that follows the words "Save this as" is a file, and stays as it is.
"""

from __future__ import annotations

import re
from typing import Final

BLOCK: Final = re.compile(
    r"(?P<request_to_save>Save\s\w+\sas\s<code>[^<]+</code>:</p>\s*)?"
    r'<div class="(?P<classes>language-(?:text|console) highlight)">(?P<code>.*?)</div>',
    re.DOTALL,
)
BOX_DRAWING: Final = re.compile("[\u2500-\u257f]")


def _marked(block: re.Match[str]) -> str:
    if block["request_to_save"]:
        return block[0]
    kind = "diagram" if BOX_DRAWING.search(block["code"]) else "output"
    # The theme adds no copy button below the class "no-copy".
    return f'<div class="{block["classes"]} {kind} no-copy">{block["code"]}</div>'


def on_page_content(html: str, **_: object) -> str:
    """Add the class ``output`` or ``diagram`` to each block that is not meant to be copied."""
    return BLOCK.sub(_marked, html)
