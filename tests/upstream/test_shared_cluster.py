"""One cluster with the real control plane, Calico and RBAC, for all tests that CI runs.

Its start takes ten seconds.  Each test uses a namespace of its own, and leaves no fault behind.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import Cluster
from tests.support.upstream import SELECTED, server_directory

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    cluster = Cluster(nodes=2, network="calico", rbac=True, kubernetes=server_directory()).start()
    yield cluster
    cluster.stop()


async def test_nodes_report_the_version_of_the_control_plane(shared: Cluster) -> None:
    node = await shared.get("node/node-0")
    assert node["status"]["nodeInfo"]["kubeletVersion"].startswith(f"v{SELECTED}.")
