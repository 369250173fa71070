"""Writes an element as markup, in which all text stays text."""

from __future__ import annotations

import html
import re
from typing import Final

from podwire.map.core.element import Element, element

# The characters that XML cannot represent.
_ILLEGAL: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


def _escaped(text: str) -> str:
    return html.escape(_ILLEGAL.sub("\ufffd", text))


def markup(node: Element | str) -> str:
    """Return an element or a text as XML, which is also valid inside HTML."""
    if isinstance(node, str):
        return _escaped(node)
    attributes = ""
    for name, value in node.attributes.items():
        attributes += f' {name}="{_escaped(value)}"'
    content = "".join(map(markup, node.children))
    return f"<{node.tag}{attributes}>{content}</{node.tag}>"


def svg_file(scene: Element, css: str) -> str:
    """Return a self-contained SVG file of an ``svg`` element, with its styles and a background."""
    x, y, width, height = scene.attributes["viewBox"].split()
    of_a_file = {"xmlns": "http://www.w3.org/2000/svg", "width": width, "height": height}
    backdrop = element("rect", x=x, y=y, width=width, height=height, class_="backdrop")
    children = (element("style", css), backdrop, *scene.children)
    return markup(Element(scene.tag, scene.attributes | of_a_file, children)) + "\n"
