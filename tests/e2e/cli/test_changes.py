"""``podwire changes`` on a cluster of processes."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.journal import check_journal
from tests.support.harness import Podwire

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_the_journal_survives_a_crash_and_a_stop(home: Path) -> None:
    cluster = Podwire(home, f"changes{os.getpid()}")
    cluster.podwire("up", "--nodes", "1", "--detach", "--with-parent")
    try:
        cluster.env["KUBECONFIG"] = cluster.podwire("kubeconfig").out.strip()
        check_journal(cluster)
        before = cluster.podwire("changes", "-v").out
        cluster.podwire("stop")
        cluster.podwire("start", "--with-parent")
        assert cluster.podwire("changes", "-v").out == before
        assert cluster.podwire("changes", "--since", "soon", check=False).code == 2
    finally:
        cluster.podwire("down")
