"""Cluster files that were written for released versions are read, with all their fields."""

from __future__ import annotations

import copy
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator

DIRECTORY = Path(__file__).parent / "cluster-files"


def name_of(path: Path) -> str:
    return str(path.relative_to(DIRECTORY))


def fields(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """The path of every field in a document."""
    parts = value.items() if isinstance(value, dict) else enumerate(value)
    for name, part in parts:
        if isinstance(value, dict):
            yield (*path, name)
        if isinstance(part, dict | list):
            yield from fields(part, (*path, name))


def without(document: Any, path: tuple[Any, ...]) -> str:
    """The text of a cluster file that lacks a field."""
    rest = copy.deepcopy(document)
    inner = rest
    for name in path[:-1]:
        inner = inner[name]
    del inner[path[-1]]
    return yaml.safe_dump(rest)


@pytest.mark.parametrize("file", sorted(DIRECTORY.glob("*/*.yaml")), ids=name_of)
def test_cluster_files_are_read(file: Path) -> None:
    load_spec(file.read_text())


@pytest.mark.parametrize("release", sorted(DIRECTORY.iterdir()), ids=name_of)
def test_every_field_affects_the_cluster(release: Path) -> None:
    """For every field, there is a file that is invalid or means another cluster without it."""
    idle, counts = set(), set()
    for file in release.glob("*.yaml"):
        document, whole = yaml.safe_load(file.read_text()), load_spec(file.read_text())
        for path in fields(document):
            name = ".".join("*" if isinstance(part, int) else part for part in path)
            try:
                rest = load_spec(without(document, path))
                # Some settings take no part in ==, and a password none in repr().
                same = rest == whole and repr(rest) == repr(whole)
            except UsageError:
                same = False
            (idle if same else counts).add(name)
    # This one has become the default.
    idle.discard("network.networkPolicies")
    # Its value "host" means the same as the default.
    idle.discard("controlTraffic")
    # These can have only one value.
    assert idle - counts == {"apiVersion", "kind"}
