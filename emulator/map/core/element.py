"""An SVG element as a value, which the page builds with the DOM and a file gets as markup."""

from __future__ import annotations

from typing import Any, NamedTuple


class Element(NamedTuple):
    """A tag with its attributes and children; a child that is a string is text."""

    tag: str
    attributes: dict[str, str]
    children: tuple[Element | str, ...]

    def to_json(self) -> list[Any]:
        """Return ``[tag, attributes, children]``."""
        children = [each if isinstance(each, str) else each.to_json() for each in self.children]
        return [self.tag, self.attributes, children]


def element(tag: str, *children: Element | str | None, **attributes: str | float | None) -> Element:
    """Create an element; ``data_key`` becomes ``data-key``, ``class_`` ``class``, None nothing."""
    named = {}
    for name, value in attributes.items():
        if value is not None:
            text = value if isinstance(value, str) else f"{value:.5g}"
            named[name.rstrip("_").replace("_", "-")] = text
    return Element(tag, named, tuple(each for each in children if each is not None))
