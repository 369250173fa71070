"""Keeps resource versions increasing when etcd's history is replaced.

Clients compare versions and resume watches at them, but a restored etcd uses its revisions again.
So each replacement starts a new epoch, whose versions are above all earlier ones: every object
looks modified, earlier watches get 410 Gone, and updates of earlier copies conflict.  That is the
purpose of ``etcdutl snapshot restore --bump-revision --mark-compacted``.  In epoch 0, versions are
etcd's revisions.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.client.meta import VERSIONS_PER_EPOCH
from podwire.etcd.client import History

# Has the epoch's number, unless that is 0.
KEY: Final = b"/registry/podwire/epoch"
# Versions fit into 64 bits, which is what clients parse.
MAX_DIGITS: Final = 6


class Epoch:
    """The current epoch and what has been seen of its history; it outlasts an API server."""

    def __init__(self) -> None:
        self.number = 0
        self.history = History()
        self.history.on_replaced.append(self._advance)

    def _advance(self) -> None:
        self.number += 1

    def adopt(self, stored: bytes) -> bool:
        """Continue a stored epoch unless it is earlier; return whether ``KEY`` is up to date."""
        number = int(stored) if stored.isdigit() and len(stored) <= MAX_DIGITS else 0
        self.number = max(self.number, number)
        return self.number == number

    def version(self, revision: int) -> int:
        """Return the resource version of a revision of etcd."""
        return self.number * VERSIONS_PER_EPOCH + revision

    def revision(self, version: int) -> int:
        """Return the revision for a comparison; 0 stays 0, and no key has that of an old epoch."""
        return version and max(version - self.number * VERSIONS_PER_EPOCH, 1)
