"""Converts a lesson's text to the JSON from which the page's ``prose.js`` builds elements (pure).

An element is a string, ``{"commands": [...]}``, or ``{"tag", "attributes", "children"}``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.apps.learn.prose.commands import split
from podwire.apps.learn.prose.dialect import IMAGE_FILE, is_shell_block, parse

if TYPE_CHECKING:
    from collections.abc import Callable

    from markdown_it.tree import SyntaxTreeNode

Element = str | dict[str, Any]

# The page uses the first two levels for the lesson's title and its sections.
_HEADINGS: Final = {"h1": "h3", "h2": "h3"}


def elements(text: str, publish_image: Callable[[str], str]) -> list[Element]:
    """Convert a text; ``publish_image`` returns the URL in the site of an image's relative URL."""

    def children(node: SyntaxTreeNode) -> list[Element]:
        return [element for child in node.children for element in convert(child)]

    def convert(node: SyntaxTreeNode) -> list[Element]:
        match node.type:
            case "text":
                return [node.content] if node.content else []
            case "softbreak":
                return [" "]
            case "inline":
                return children(node)
            case "code_inline":
                return [_element("code", [node.content])]
            case "fence" | "code_block" if is_shell_block(node):
                return [{"commands": split(node.content)}]
            case "fence":
                return [_element("pre", [node.content.rstrip("\n")])]
            case "link":
                url = str(node.attrs["href"])
                return [_link(publish_image(url) if _is_file(url) else url, children(node))]
            case "image":
                url, description = str(node.attrs["src"]), _plain(node)
                if _is_file(url):
                    return [_element("img", [], src=publish_image(url), alt=description)]
                return [_link(url, [description or url])]  # the page loads nothing from other hosts
        if node.hidden:  # the paragraphs of a compact list
            return children(node)
        # Only a list's first number and the alignment of a table's cell are attributes.
        return [_element(_HEADINGS.get(node.tag, node.tag), children(node), **node.attrs)]

    return children(parse(text))


def summary(text: str) -> str:
    """Return the first paragraph without markup."""
    paragraphs = (node for node in parse(text).walk() if node.type == "paragraph")
    return next(map(_plain, paragraphs), "")


def _is_file(url: str) -> bool:
    return bool(IMAGE_FILE.fullmatch(url))


def _element(tag: str, children: list[Element], **attributes: object) -> Element:
    return {"tag": tag, "attributes": attributes, "children": children}


def _link(url: str, children: list[Element]) -> Element:
    return _element("a", children, href=url, target="_blank", rel="noopener noreferrer")


def _plain(node: SyntaxTreeNode) -> str:
    leaves = (each for each in node.walk(include_self=False) if not each.children)
    return "".join(" " if each.type.endswith("break") else each.content for each in leaves)
