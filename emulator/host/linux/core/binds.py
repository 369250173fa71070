"""The bind mounts that a node requests for a container with a real image."""

from __future__ import annotations

from typing import Final, NamedTuple

# The source of a ``VOLUME``: the image's own directory at the bind's path.
FROM_IMAGE: Final = ""


class Bind(NamedTuple):
    """A file or directory of the host, mounted at ``path`` in a container."""

    source: str
    # A path within ``source``, such as a subPath, which is mounted instead; "" or "/" for none.
    below: str
    path: str
    read_only: bool
    # The pod's ``fsGroup``, which gets access to the files; -1 for none.
    group: int = -1
