"""What all Compose tests share: a copy of the tree, and the image that is built from it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.compose.project import BUILD_TIMEOUT_S, Project, copy_tree

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@pytest.fixture(scope="session")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("clone")
    copy_tree(directory)
    return directory


@pytest.fixture(scope="session")
def image(clone: Path) -> Iterator[str]:
    """The name of a prebuilt image, for ``PODWIRE_IMAGE``."""
    builder = Project(clone, "shared")
    builder.run("docker", "compose", "build", timeout_s=BUILD_TIMEOUT_S)
    yield builder.env["PODWIRE_IMAGE"]
    builder.remove_image()
