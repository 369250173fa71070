"""Packages that extend Podwire, found without being installed."""

from __future__ import annotations

import tomllib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path


def write_metadata(
    where: Path, package: str, entry_points: Mapping[str, Mapping[str, str]]
) -> Path:
    """Write what pip leaves of an installed package; returns ``where``, for the import path."""
    folder = where / f"{package.replace('-', '_')}-0.1.dist-info"
    folder.mkdir(parents=True)
    (folder / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {package}\nVersion: 0.1\n")
    lines: list[str] = []
    for group, named in entry_points.items():
        lines += [f"[{group}]", *(f"{name} = {value}" for name, value in named.items())]
    (folder / "entry_points.txt").write_text("\n".join(lines) + "\n")
    return where


def metadata_of(project: Path, where: Path) -> Path:
    """``write_metadata`` of a folder with a pyproject.toml."""
    table = tomllib.loads((project / "pyproject.toml").read_text())["project"]
    return write_metadata(where, table["name"], table["entry-points"])
