"""Podwire: Kubernetes networking, emulated with real processes and real packets.

The public API is ``Cluster``, ``SyncCluster`` and ``run``.  This is the only top-level package that
an installation adds: ``podwire.emulator``, ``podwire.agents`` and ``podwire.etcd`` are the
directories of those names at the top of the repository.

PYTEST_DONT_REWRITE: without this marker, pytest warns if the package was imported before pytest
started.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from podwire.emulator.testing.cluster import Cluster
    from podwire.emulator.testing.run import run
    from podwire.emulator.testing.sync import SyncCluster

__all__ = ["Cluster", "SyncCluster", "run"]

# A zip archive turns the links to those directories into text files, and an sdist has no links.
if not os.path.isdir(os.path.join(__path__[0], "emulator")):
    __path__.append(os.path.dirname(__path__[0]))

_PLACES = {"Cluster": "cluster", "SyncCluster": "sync", "run": "run"}


def __getattr__(name: str) -> Any:
    """Import what programs use only when they use it: every process of a cluster imports this."""
    if name in _PLACES:
        from importlib import import_module

        return getattr(import_module(f"podwire.emulator.testing.{_PLACES[name]}"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
