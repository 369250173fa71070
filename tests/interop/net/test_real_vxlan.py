"""An emulated node and a real Linux kernel in one overlay: ping both ways, TCP both ways."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.net.translate import translate
from tests.support.paths import ROOT


@pytest.mark.root
@pytest.mark.parametrize(("version", "outer"), [(4, 4), (6, 6), (6, 4)])
def test_linux_understands_our_vxlan_and_we_its(version: int, outer: int) -> None:
    if os.geteuid() != 0:
        pytest.skip("needs root: two real network namespaces and a vxlan device are made")
    for tool in ("unshare", "nsenter", "ip", "bridge", "ping"):
        if shutil.which(tool) is None:
            pytest.skip(f"{tool} is not installed")
    probe = subprocess.run(
        ["unshare", "-n", "ip", "link", "add", "vx", "type", "vxlan", "id", "1", "dstport", "1"],
        capture_output=True,
        text=True,
        check=False,
    )
    if probe.returncode:
        pytest.skip(f"vxlan devices do not work here: {probe.stderr.strip()}")
    if version == 6 and not Path("/proc/sys/net/ipv6").exists():
        pytest.skip("this kernel has no IPv6")
    peer = ("-m", "tests.support.net.real_vxlan_peer", str(version), str(outer))
    result = subprocess.run(
        ["unshare", "-n", sys.executable, *peer],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    seen = json.loads(result.stdout)
    # Each side forwards once: the pod's node on the way out, and on the way in.
    assert seen["ttl"] == 63
    assert seen["ping"].count(translate("64 bytes from 10.2.1.2", version)) == 3
    assert "ttl=63" in seen["ping"]
    assert seen["same"]
    assert seen["bad"] == 0
    assert seen["hits"] > 100
