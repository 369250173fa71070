"""An ordinary test does no needless work."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING
from unittest import mock

import pytest

from podwire import Cluster
from podwire.cluster.client.status import MAX_NEAR_CONNECTIONS
from tests.support.inner_pytest import run_plain_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

SCANS = """
    import pytest
    from podwire.testing.serving.files import bound_methods

    @pytest.mark.podwire(time="virtual", nodes=1, dns=False)
    async def test_scan(podwire_cluster, tmp_path):
        with open(__file__) as source:
            read = source.read
            bound_methods.scan()
            assert read not in bound_methods.found()
            with open(tmp_path / "output", "w"):
                bound_methods.scan()
            assert read in bound_methods.found()
"""


def test_the_files_of_a_virtual_cluster_cause_no_scan_of_the_heap(tmp_path: Path) -> None:
    code, out = run_plain_pytest(tmp_path, {"test_it.py": SCANS})
    assert code == 0, out


async def test_the_first_trace_opens_few_connections() -> None:
    wrap = ssl.SSLContext.wrap_bio
    async with Cluster(nodes=2, dns=False) as cluster:
        with mock.patch.object(ssl.SSLContext, "wrap_bio", autospec=True, side_effect=wrap) as spy:
            assert await cluster.trace("node-0", "node-1")
    assert 0 < spy.call_count <= MAX_NEAR_CONNECTIONS
