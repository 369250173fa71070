"""Examples in docstrings, to be run verbatim."""

from __future__ import annotations

import textwrap


def example_of(docstring: str | None) -> str:
    """The first indented block of a docstring."""
    assert docstring is not None
    _, _, rest = docstring.partition("::\n\n")
    lines = rest.splitlines(keepends=True)
    end = next(at for at, line in enumerate(lines) if line[:1] not in (" ", "\n"))
    return textwrap.dedent("".join(lines[:end]))
