"""A cluster's resource needs, compared with what the host has."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.supervisor.capacity import Capacity, find_capacity, shortage
from podwire.emulator.base.cpython import tuning

if TYPE_CHECKING:
    from pathlib import Path


def machine(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def test_a_cluster_that_fits_causes_no_warning() -> None:
    assert shortage(100, Capacity(4_000_000_000, 104)) is None
    assert shortage(1000, Capacity(None, None)) is None


def test_the_warning_gives_required_and_available_resources() -> None:
    takes = "10.15" if tuning.is_enabled() else "19.25"
    assert shortage(1000, Capacity(8_000_000_000, 512)) == (
        f"1000 nodes need about {takes} GB of memory (8.00 GB are free) and 1004 processes "
        "(512 are allowed); starting anyway"
    )


@pytest.mark.parametrize(
    ("nodes", "network", "fits"),
    [
        (1000, "flannel", True),
        (1000, "calico", False),
        (1000, "{type: calico, nodeToNodeMesh: false}", True),
        (200, "gossip", True),
        (200, "weave", False),
    ],
)
def test_the_estimate_includes_a_full_mesh(nodes: int, network: str, *, fits: bool) -> None:
    mesh_bytes = load_spec(f"{{nodes: {nodes}, network: {network}}}").network.mesh_bytes(nodes)
    assert (shortage(nodes, Capacity(nodes * 25_000_000, None), mesh_bytes) is None) == fits


def test_the_tightest_cgroup_limit_applies(tmp_path: Path) -> None:
    files = {
        "proc/meminfo": "MemTotal: 16000000 kB\nMemAvailable: 8000000 kB\n",
        "proc/self/cgroup": "0::/user/job\n",
        "sys/fs/cgroup/user/memory.max": "2000000000\n",
        "sys/fs/cgroup/user/memory.stat": "anon 500000000\nfile 1400000000\n",
        "sys/fs/cgroup/user/job/memory.max": "max\n",
        "sys/fs/cgroup/user/job/pids.max": "100\n",
        "sys/fs/cgroup/user/job/pids.current": "7\n",
    }
    assert find_capacity(machine(tmp_path, files)) == Capacity(1_500_000_000, 93)


def test_without_cgroups_the_host_limits_apply(tmp_path: Path) -> None:
    assert find_capacity(tmp_path).memory_bytes is None
    machine(tmp_path, {"proc/meminfo": "MemAvailable: 1000 kB\n"})
    assert find_capacity(tmp_path).memory_bytes == 1_024_000
