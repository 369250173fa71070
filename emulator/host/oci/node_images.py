"""Where the nodes of kind clusters keep the records of their images.

The records are in the cluster's directory, so they are renamed and removed with it.  The layers are
in the image store, which is next to the clusters' directories.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

NODE_IMAGES: Final = "node-images"


def node_names(cluster: Path, node: str) -> Path:
    """The directory of one node's records."""
    return cluster / NODE_IMAGES / node


def all_node_records(store: Path) -> list[Path]:
    """The records of all nodes whose layers are in a store."""
    return sorted(store.parent.glob(f"*/{NODE_IMAGES}/*/*"))
