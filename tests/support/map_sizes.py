"""The areas for which the map's picture is laid out."""

from __future__ import annotations

from typing import Final

from hypothesis import strategies as st

from podwire.map.core.snapshot import FULL_SIZE, Size

# What the lesson page leaves for the picture at 1280 x 720, with its panel closed and open.
LESSON_PANES: Final = (Size(664, 524), Size(664, 368))


def sizes() -> st.SearchStrategy[Size]:
    """Generate areas from a phone's to the full one, and often those of the lesson page."""
    widths, heights = st.integers(300, FULL_SIZE.width), st.integers(200, FULL_SIZE.height)
    return st.sampled_from(LESSON_PANES) | st.builds(Size, widths, heights)
