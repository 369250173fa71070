"""The programs of the real control plane, from conda-forge's kubernetes-server."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.client_versions import CACHE

if TYPE_CHECKING:
    from pathlib import Path

# The version that the built-in control plane imitates, and that .ci/install-peers installs.
CURRENT: Final = "1.34"
# The version of the tests that name none.
SELECTED: Final = os.environ.get("PODWIRE_TEST_KUBERNETES", CURRENT)


def server_directory(version: str = SELECTED) -> Path:
    """Return the directory for ``--kubernetes``, or skip the test."""
    name = "kubernetes-server" if version == CURRENT else f"kubernetes-server-{version}"
    directory = CACHE / "podwire-test-peers" / name / "bin"
    if not (directory / "kube-apiserver").exists():
        pytest.skip(f"needs {directory}, from conda-forge's kubernetes-server={version}")
    return directory
