"""Listings of the guides that repeat a text which other tests run."""

from __future__ import annotations

import shlex

import pytest

from tests.compose.project import guide_commands, readme_commands
from tests.support.documented_commands import FENCE
from tests.support.paths import ROOT


@pytest.mark.parametrize("heading", ["Start the cluster", "Open the map"])
def test_the_compose_guide_has_the_commands_of_the_readme(heading: str) -> None:
    tested = [shlex.split(line, comments=True) for line in readme_commands().splitlines()]
    assert [each for each in guide_commands(heading) if each not in tested] == []


def test_the_entry_point_of_a_network_is_that_of_the_example() -> None:
    blocks = FENCE.finditer((ROOT / "docs/networks.md").read_text())
    (listing,) = (each["body"] for each in blocks if each["language"] == "toml")
    network, _subcommand = listing.split("\n\n")
    assert network in (ROOT / "examples/own-network/pyproject.toml").read_text()
