"""An SVG or HTML element as a value.

The page receives it as JSON and patches it into the DOM; a file gets it as markup.
"""

from __future__ import annotations

from typing import Any, NamedTuple


class Element(NamedTuple):
    """A tag with its attributes and children; a child that is a string is text."""

    tag: str
    attributes: dict[str, str]
    children: tuple[Element | str, ...]

    def to_json(self) -> list[Any]:
        """Return the element and its descendants as ``[tag, attributes, children]``."""
        children: list[Any] = []
        for child in self.children:
            if isinstance(child, str):
                children.append(child)
            else:
                children.append(child.to_json())
        return [self.tag, self.attributes, children]


def element(tag: str, *children: Element | str | None, **attributes: str | float | None) -> Element:
    """Create an element, without the children and attributes that are None.

    Underscores in an attribute's name become hyphens, and one at its end is dropped: ``data_key``
    is ``data-key``, and ``class_`` is ``class``.  Numbers get five significant digits.
    """
    formatted = {}
    for name, value in attributes.items():
        if value is None:
            continue
        text = value if isinstance(value, str) else f"{value:.5g}"
        formatted[name.rstrip("_").replace("_", "-")] = text
    present = [child for child in children if child is not None]
    return Element(tag, formatted, tuple(present))
