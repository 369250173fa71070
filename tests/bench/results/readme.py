"""Writes the README's paragraph of figures from the tables of docs/benchmarks.md."""

from __future__ import annotations

import textwrap
from typing import Final

from tests.bench.results import page
from tests.bench.results.setup import Sizes

BLOCK_NAME: Final = "performance"
WIDTH: Final = 120
START: Final = "Start"
MEMORY: Final = "Memory of a node"


def with_figures(readme: str, benchmarks: str) -> str:
    """Return the README with the figures of the benchmarks page, and with their source."""
    medium_nodes, large_nodes = f"{Sizes().network_nodes:,}", f"{Sizes().large_nodes[-1]:,}"
    tables = page.blocks(benchmarks)
    starts, large_starts = tables["start"], tables["large"]
    small = _row(starts["text"], "3 nodes")
    medium = _row(starts["text"], f"{medium_nodes} nodes, flannel")
    large = _row(large_starts["text"], large_nodes)
    source = starts["source"]
    if large_starts["source"] != source:
        source += f"; {large_nodes} nodes on {large_starts['source']}"
    paragraph = (
        f"With flannel, three nodes start in {small[START]}, {medium_nodes} nodes in "
        f"{medium[START]} and {large_nodes} nodes in {large[START]}. A node of these clusters uses "
        f"{small[MEMORY]}, {medium[MEMORY]} and {large[MEMORY]} of memory. Measured on {source}."
    )
    return page.with_text(readme, BLOCK_NAME, textwrap.fill(paragraph, WIDTH))


def _row(table: str, first_cell: str) -> dict[str, str]:
    """Return the cells of a table's row, by the titles of their columns."""
    titles, _, *rows = (line.strip("| ").split(" | ") for line in table.splitlines())
    for cells in rows:
        if cells[0] == first_cell:
            return dict(zip(titles, cells, strict=False))
    raise ValueError(f"the README needs the row {first_cell!r}, which is not in:\n{table}")
