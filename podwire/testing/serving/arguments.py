"""Hides pytest's command line from served code, whose ``argparse`` would reject it."""

from __future__ import annotations

import contextlib
import sys
from pathlib import PurePath
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Generator

# The arguments that each open block has removed; empty for all blocks but the first.
_HIDDEN: Final[list[list[str]]] = []


@contextlib.contextmanager
def without_pytests_arguments() -> Generator[None]:
    """Shorten ``sys.argv`` to its first item, unless the test has set it; blocks may overlap."""
    argv = sys.argv
    # The script may also be pytest/__main__.py, or the runner of an IDE.
    script = "/".join(PurePath(*argv[:1]).parts[-2:]).removesuffix("/__main__.py")
    name = script.rpartition("/")[2]
    if "pytest" not in name and name != "py.test":
        yield
        return
    _HIDDEN.append(argv[1:])
    del argv[1:]
    try:
        yield
    finally:
        argv[1:] = _HIDDEN.pop() or argv[1:]
