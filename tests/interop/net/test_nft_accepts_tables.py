"""Debian's nft takes kube-proxy's table as ``nft list ruleset`` shows it, and shows the same."""

from __future__ import annotations

import os
import re
import shutil
import subprocess

import pytest

from tests.support.paths import ROOT

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root to make a network namespace"),
    pytest.mark.skipif(
        shutil.which("nft") is None or shutil.which("unshare") is None,
        reason="needs nft and unshare",
    ),
]
GOLDEN = ROOT / "tests/unit/agents/kubeproxy/golden/services.nft"
# What has another order or value in each run: elements of hashed maps, and the time that is left.
ELEMENT = re.compile(r"(?:elements = \{|\t     ) *(\S+ \. .*?)(?:,| \})$")


def comparable(text: str) -> list[str]:
    """The lines of a listing; elements of maps are sorted, and times left out."""
    lines: list[str] = []
    elements: list[str] = []
    for line in text.splitlines():
        if found := ELEMENT.search(line):
            elements.append(found[1])
            continue
        lines += [*sorted(elements), re.sub(r" expires \w+", "", line)]
        elements = []
    return lines


def test_the_table_is_the_same_in_linux() -> None:
    text = GOLDEN.read_text()
    done = subprocess.run(
        ["unshare", "--net", "sh", "-e", "-c", "nft -f - && nft list ruleset"],
        input=text, capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    assert comparable(done.stdout) == comparable(text)
    assert sum(line.startswith("172.30.0.4") for line in comparable(text)) == 6
