"""``--podwire-attach``: gives tests a cluster that is already running."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.testing.cluster import Cluster

if TYPE_CHECKING:
    from collections.abc import Generator

    import pytest

OPTION: Final = "--podwire-attach"


@contextlib.contextmanager
def attached(config: pytest.Config) -> Generator[Cluster]:
    """Attach to the cluster for one test."""
    cluster = Cluster.attach(config.getoption(OPTION)).start()
    try:
        yield cluster
    finally:
        cluster.stop()
