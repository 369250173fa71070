"""Writes a user's project, for the tests of served code that depend on its modules."""

from __future__ import annotations

import contextlib
import importlib
import sys
import textwrap
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping
    from pathlib import Path


@contextlib.contextmanager
def importable(directory: Path, files: Mapping[str, str]) -> Generator[None]:
    """Make the files importable during the block, and forget their modules afterwards."""
    for name, source in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(textwrap.dedent(source).lstrip())
    packages = {name.partition("/")[0].partition(".")[0] for name in files}
    sys.path.insert(0, str(directory))
    importlib.invalidate_caches()
    try:
        yield
    finally:
        sys.path.remove(str(directory))
        for name in [each for each in sys.modules if each.partition(".")[0] in packages]:
            del sys.modules[name]
