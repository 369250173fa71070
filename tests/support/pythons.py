"""Other Python installations on the host."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest


def python_of(version: str) -> str:
    """Return this Python, or one of pyenv, the peers or the PATH; otherwise skip the test."""
    if version == "{}.{}".format(*sys.version_info):
        return sys.executable
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    cache = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"))
    found = [
        *pyenv.glob(f"versions/{version}.*/bin/python"),
        *cache.glob(f"podwire-test-peers/python-{version}/bin/python"),
        shutil.which(f"python{version}"),
    ]
    if found[0] is None or subprocess.run([found[0], "-V"], capture_output=True).returncode:
        pytest.skip(f"no Python {version}")
    return str(found[0])
