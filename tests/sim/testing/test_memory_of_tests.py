"""A long test run does not keep the clusters of finished tests."""

from __future__ import annotations

import gc
import weakref
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from podwire import Cluster

CLUSTERS: weakref.WeakSet[Cluster] = weakref.WeakSet()


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
@pytest.mark.parametrize("run", range(3))
async def test_only_the_current_cluster_is_in_memory(podwire_cluster: Cluster, run: int) -> None:
    CLUSTERS.add(podwire_cluster)
    gc.collect()
    assert list(CLUSTERS) == [podwire_cluster]
