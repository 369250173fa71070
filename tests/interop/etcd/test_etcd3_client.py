"""The etcd3 client sees the same on ours as on a real etcd, also beside a virtual cluster."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.etcd.etcd_servers import NO_REAL_ETCD, memory_etcd, real_etcd, real_etcd_binary

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.skipif(real_etcd_binary() is None, reason=NO_REAL_ETCD)
TIMEOUT_S = 120


async def results_of(endpoint: str, *steps: str) -> Any:
    done = await asyncio.to_thread(
        subprocess.run,
        [sys.executable, "-m", "tests.support.etcd.etcd3_scenarios", endpoint, *steps],
        env=os.environ | {"PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.slow
async def test_etcd3_works_if_imported_before_or_after_a_virtual_cluster(tmp_path: Path) -> None:
    async with real_etcd(tmp_path) as endpoint:
        expected = await results_of(endpoint, "import")
    assert expected["transactions"] == [True, False, True, False, "b'3'"]
    for steps in (("import", "cluster"), ("cluster", "import")):
        async with memory_etcd() as server:
            assert await results_of(server.endpoint, *steps) == expected, steps
