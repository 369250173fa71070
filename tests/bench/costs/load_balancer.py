"""The CPU time of an idle virtual hour with LoadBalancer Services, whose speakers probe each other.

The cluster has one pod, and first runs for a minute.
``python -m tests.bench.costs.load_balancer`` also measures more nodes and Services.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.bench.costs import BASE
from tests.bench.rows import Row, show
from tests.bench.trees import tree

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.bench.trees import Tree

PROGRAM: Final = Path(__file__).with_name("_idle_load_balancers.py")
HOUR_S: Final = 3600


def idle_s(version: Tree, nodes: int, services: int) -> float:
    """Return the CPU time of the idle hour."""
    argv = [sys.executable, str(PROGRAM), str(nodes), str(services), str(HOUR_S)]
    return float(version.cost(argv).output)


def rows(working: Tree, base: Tree, sizes: Sequence[tuple[int, int]] = ((3, 1),)) -> Iterator[Row]:
    """Yield a row for each number of nodes and of Services."""
    for nodes, services in sizes:
        load_balancers = "a LoadBalancer" if services == 1 else f"{services} LoadBalancers"
        what = f"CPU time of an idle virtual hour of {nodes} nodes with {load_balancers}"
        peers = {base.name: idle_s(base, nodes, services)}
        yield Row(what, idle_s(working, nodes, services), "s", peers)


if __name__ == "__main__":
    with tree() as working_tree, tree(BASE) as base_tree:
        show(rows(working_tree, base_tree, [(3, 1), (3, 10), (10, 1)]))
