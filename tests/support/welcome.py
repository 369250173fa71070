"""Reads the output of the service ``welcome`` of compose.yaml."""

from __future__ import annotations

import itertools
from typing import Final

import yaml

from tests.support.cluster import network_manifests

# What stands in for the files at the printed URLs.
MANIFESTS: Final = {
    "kube-flannel.yml": yaml.safe_dump_all(network_manifests.flannel()),
    "calico.yaml": yaml.safe_dump_all(network_manifests.calico(CALICO_IPV4POOL_IPIP="Always")),
}


def commands_below(title: str, output: str) -> list[str]:
    """Return the commands of the last section whose title begins with a text."""
    _, *lines = output[output.rindex(f"\n{title}") + 1 :].splitlines()
    return [line.strip() for line in itertools.takewhile(lambda each: each.startswith("  "), lines)]


def suggested_commands(output: str) -> list[str]:
    """Return the lines that are meant for pasting."""
    _, _, suggestions = output.partition("In another terminal")
    return [line.strip() for line in suggestions.splitlines() if line.startswith("  ")]
