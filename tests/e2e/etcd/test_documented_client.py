"""The manual's Python program reads flannel's leases."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.harness import Podwire

pytestmark = pytest.mark.e2e


def test_the_manuals_program_prints_the_lease_of_each_node(
    cluster: Podwire, tmp_path: Path
) -> None:
    section = (ROOT / "docs/clients.md").read_text().partition("## Python clients of etcd")[2]
    program, commands = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    (tmp_path / "leases.py").write_text(program)
    setup = 'cd "$1"; export PODWIRE_CLUSTER=$2\n'
    arguments = str(tmp_path), cluster.name
    printed = cluster.run(["sh", "-ec", setup + commands, "sh", *arguments]).out

    rows = sorted(map(str.split, printed.splitlines()), key=lambda row: row[1])
    nodes = cluster.status()["nodes"]
    assert [address for _, address, _ in rows] == [node["ip"] for node in nodes]
    assert all(0 < int(ttl_s) <= 24 * 3600 for _, _, ttl_s in rows)
    assert f"{rows[1][0]} via" in cluster.node(nodes[0]["name"], "ip", "route").out
