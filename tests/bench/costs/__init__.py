"""The working tree's costs compared with a release's: ``python -m tests.bench.costs [TOPIC ...]``.

Each module of this package with a function ``rows(working: Tree, base: Tree) -> Iterator[Row]`` is
a topic.  The benchmarks page shows its rows without the release's figures, unless README.md of this
package has a table for it.  A topic follows these rules:

- Its docstring describes the method.  The measured program uses only public interfaces, so that
  the release can run it too.
- A row has the release's figure as a peer: ``Row(what, ours, "s", {base.name: theirs})``.
- ``rows`` takes at most about 90 s on an idle host, because the whole page is measured in one run.
  Larger sizes belong to a ``main`` of the module, which ``python -m`` runs.
- ``rows`` does not repeat a measurement of the page's other sections, such as the time to start
  100 node processes.
"""

from __future__ import annotations

import importlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.rows import Row
    from tests.bench.trees import Tree

BASE: Final = "9278417b"


def topics() -> list[str]:
    """Return the modules that define ``rows``, without importing them; the others are helpers."""
    modules = sorted(Path(__file__).parent.glob("*.py"))
    return [path.stem for path in modules if "\ndef rows(" in path.read_text()]


def rows_of(topic: str, working: Tree, base: Tree) -> Iterator[Row]:
    """Measure one topic."""
    return importlib.import_module(f"{__name__}.{topic}").rows(working, base)
