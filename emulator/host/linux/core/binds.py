"""The bind mounts that a node requests for a container with a real image."""

from __future__ import annotations

from typing import Final, NamedTuple

# The source of a ``VOLUME``: the image's own directory at the bind's path.
FROM_IMAGE: Final = ""


class Bind(NamedTuple):
    """A file or folder of the host, or what is ``below`` it; ``group`` gets it if not -1."""

    source: str
    below: str
    path: str
    read_only: bool
    group: int = -1
