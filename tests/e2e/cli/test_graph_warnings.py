"""The warning about a graph's unused measurements reaches the user wherever a file is read."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import Cluster
from podwire.cli.main import main

if TYPE_CHECKING:
    from pathlib import Path

WARNING = "the links' 'latency_ms' has no effect; for latency, write"


@pytest.fixture
def links(tmp_path: Path) -> Path:
    path = tmp_path / "links.csv"
    path.write_text("source,target,latency_ms\na,b,100\nb,c,100\nc,a,100\n")
    return path


def test_a_cluster_in_virtual_time_warns(links: Path) -> None:
    with pytest.warns(RuntimeWarning, match=WARNING):
        Cluster({"topology": {"file": str(links)}}, time="virtual")


async def test_a_cluster_of_processes_warns(links: Path) -> None:
    # From the second cluster of a process on, the start takes another path.
    for _ in range(2):
        with pytest.warns(RuntimeWarning, match=WARNING):
            async with Cluster(topology_file=links, dns=False):
                pass


def test_a_comparison_warns_once(links: Path, capfd: pytest.CaptureFixture[str]) -> None:
    options = ["--networks=flannel", "--runs=2", "--settle=1s", "--duration=1s"]
    assert main(["compare", f"--topology-file={links}", *options]) == 0
    errors = capfd.readouterr().err
    assert f"podwire: warning: {links}: {WARNING}" in errors
    assert errors.count(WARNING) == 1
