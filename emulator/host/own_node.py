"""The node of this container, for the wrappers of ``podwire/node_tools.py``.

A node records its name next to the socket of the health check, which is private to its container.
"""

from __future__ import annotations

import contextlib
import os
from typing import Final, NamedTuple

from podwire.healthcheck import VARIABLE

# The name of the wrappers' directory.
WRAPPERS: Final = "podwire-node-tools"
_SUFFIX: Final = ".node"
# The path of the record, for a shell to expand.
RECORD_IN_SHELL: Final = f"${{{VARIABLE}-}}{_SUFFIX}"


class OwnNode(NamedTuple):
    """The node that runs in this container."""

    cluster: str
    name: str


def record_own_node(node: OwnNode) -> None:
    """Tell the wrappers which node this process runs; outside a container, do nothing."""
    if path := _record_path():
        with open(path, "w") as file:
            file.write(" ".join(node))


def own_node() -> OwnNode | None:
    """Return the node of this container; None if none has started."""
    with contextlib.suppress(OSError, ValueError), open(_record_path()) as file:
        cluster, name = file.read().split()
        return OwnNode(cluster, name)
    return None


def _record_path() -> str:
    health = os.environ.get(VARIABLE)
    return health + _SUFFIX if health else ""


def hide_wrappers() -> None:
    """Remove the wrappers from the PATH of this process and of the programs that it starts.

    A real program has its own network namespace, which is not the one that a wrapper would change.
    """
    directories = os.get_exec_path()
    kept = [each for each in directories if os.path.basename(each) != WRAPPERS]
    if kept != directories:
        os.environ["PATH"] = os.pathsep.join(kept)
