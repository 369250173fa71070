"""cgroups for containers, on directories that imitate Linux's."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.host.linux.cgroups import REST, CpuCgroups, delegated_group

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def group(tmp_path: Path) -> Path:
    """A group that was delegated."""
    made = tmp_path / "cgroup" / "user.scope"
    made.mkdir(parents=True)
    for name, text in {
        "cgroup.controllers": "cpu pids\n",
        "cgroup.procs": "1\n2\n",
        "cgroup.subtree_control": "",
    }.items():
        (made / name).write_text(text)
    return made


def test_a_delegated_group_is_found(group: Path, tmp_path: Path) -> None:
    proc = tmp_path / "proc"
    proc.mkdir()
    place = f"25 24 0:22 / {tmp_path}/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw\n"
    (proc / "mountinfo").write_text(f"24 1 0:21 / /proc rw - proc proc rw\n{place}")
    (proc / "cgroup").write_text("1:name=systemd:/x\n0::/user.scope\n")
    assert delegated_group(proc) == group
    # Where the node's processes were moved.
    (group / REST).mkdir()
    (proc / "cgroup").write_text(f"0::/user.scope/{REST}\n")
    assert delegated_group(proc) == group
    (group / "cgroup.controllers").write_text("pids\n")
    assert delegated_group(proc) is None
    (proc / "cgroup").write_text("4:cpu:/\n")
    assert delegated_group(proc) is None


def test_a_container_gets_a_quota_in_a_dedicated_cgroup(group: Path) -> None:
    groups = CpuCgroups(group, "node-0")
    made = groups.make("web", 0.25)
    assert (made / "cpu.max").read_text() == "25000 100000"
    assert (group / "cgroup.subtree_control").read_text() == "+cpu"
    # Its processes moved, one after the other.
    assert (group / REST / "cgroup.procs").read_text() == "2"
    (made / "cpu.max").unlink()  # Linux removes it with the group
    CpuCgroups(group, "node-1")
    assert made.exists()
    CpuCgroups(group, "node-0")
    assert not made.exists()
