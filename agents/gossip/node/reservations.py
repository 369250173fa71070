"""The subnets that nodes keep while they are stopped or unreachable.

Gossip reports only the subnets of nodes that run and can be reached.  Each node also stores its
subnets on its disk, in the cluster's directory, where the others check before they take a new one.
No route is ever derived from these files.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

SUBNET_FILE: Final = "var/lib/gossip/subnet"


def read_subnets(path: Path) -> list[Prefix]:
    """Return the subnets in a node's file; none if it is missing or invalid."""
    try:
        return [Prefix.parse(line) for line in path.read_text().split()]
    except OSError, ValueError, UsageError:
        return []


def reserved_subnets(own_root: Path, ignored: Collection[str] = ()) -> frozenset[Prefix]:
    """Return the subnets that other nodes have stored, except the nodes named in ``ignored``."""
    skipped = {own_root.parent / name / SUBNET_FILE for name in (own_root.name, *ignored)}
    paths = set(own_root.parent.glob(f"*/{SUBNET_FILE}")) - skipped
    return frozenset(subnet for path in paths for subnet in read_subnets(path))
