"""The programs of the real control plane, from conda-forge's kubernetes-server."""

from __future__ import annotations

import os
import subprocess
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.client_versions import CACHE

if TYPE_CHECKING:
    from pathlib import Path

# The version that the built-in control plane imitates, and that .ci/install-peers installs.
CURRENT: Final = "1.34"
# The oldest tested version, which ``make upstream`` installs.
OLDEST: Final = "1.30"
# The version of the tests that name none.
SELECTED: Final = os.environ.get("PODWIRE_TEST_KUBERNETES", CURRENT)

# kube-apiserver serves before it has read the roles, and until then denies all but administrators.
restarts_api_server: Final = pytest.mark.expected_denial('forbidden: User "system:')


def _prefix(version: str) -> Path:
    name = "kubernetes-server" if version == CURRENT else f"kubernetes-server-{version}"
    return CACHE / "podwire-test-peers" / name


def install(version: str) -> None:
    """Install a version with micromamba, unless it is there."""
    prefix = _prefix(version)
    if not (prefix / "bin" / "kube-apiserver").exists():
        create = ["micromamba", "create", "-q", "-y", "-p", str(prefix), "-c", "conda-forge"]
        subprocess.run([*create, f"kubernetes-server={version}"], check=True)


def server_directory(version: str = SELECTED) -> Path:
    """Return the directory for ``--kubernetes``, or skip the test."""
    directory = _prefix(version) / "bin"
    if not (directory / "kube-apiserver").exists():
        pytest.skip(f"needs {directory}, from conda-forge's kubernetes-server={version}")
    return directory


if __name__ == "__main__":
    for each in sorted({OLDEST, CURRENT, SELECTED}):
        install(each)
