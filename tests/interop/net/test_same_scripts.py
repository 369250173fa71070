"""The same scripts in a Linux network namespace and on a node: equal output and exit status.

A script may also be rejected as "not emulated"; accepting it with a different result is a failure.
The files in ``same_scripts`` have one script per line.  Each starts in a new namespace in which
``lo`` is up and the veth ``e0`` (10.1.1.1/24) is connected to ``e1`` (10.1.1.2/24) in namespace
``b``.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from tests.support.net.same_scripts import on_linux, on_node

pytestmark = pytest.mark.root

SCRIPTS: Final = [
    pytest.param(line, id=f"{path.stem}-{number}")
    for path in sorted(Path(__file__).with_name("same_scripts").glob("*.txt"))
    for number, line in enumerate(path.read_text().splitlines(), 1)
    if line and not line.startswith("#")
]


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_node_behaves_like_linux(script: str) -> None:
    status, out, err = on_node(script)
    if "not emulated" not in err:
        assert (status, out) == on_linux(script), f"{script}\n{err}"
