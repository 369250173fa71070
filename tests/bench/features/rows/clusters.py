"""The start and the idle time of whole clusters in virtual time."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import podwire
from tests.bench.features.model import Feature, Peer
from tests.bench.features.stages import VIRTUAL_CLOCK
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from tests.bench.features.model import Bench

RUN_S: Final = 20
VARIANTS: Final[dict[str, dict[str, Any]]] = {
    "calico": {"network": "calico"},
    "gossip": {"network": "gossip"},
    "weave": {"network": "weave"},
    "own": {"network": ROOT / "examples/routing/distance_vector.py"},
    "racks": {"network": "calico", "racks": 2},
    "dual": {"ip_family": "dual"},
    "system-pods": {"system_pods": True},
}


async def _run(settings: dict[str, Any], bench: Bench, nodes: int) -> None:
    # Two racks need two nodes.
    nodes = max(nodes, settings.get("racks", 1))
    with bench.timed():
        async with podwire.Cluster(time="virtual", nodes=nodes, dns=False, **settings):
            await asyncio.sleep(RUN_S)


async def _add_nodes(bench: Bench, count: int) -> None:
    async with podwire.Cluster(time="virtual", nodes=1, dns=False) as cluster:
        with bench.timed():
            for name in [await cluster.add_node() for _ in range(count)]:
                await cluster.remove_node(name)


FLANNEL: Final = Peer("flannel", partial(_run, {}))

FEATURES: Final = [
    *(
        Feature(
            f"virtual.cluster.{name}",
            f"A cluster's first {RUN_S} s, nodes",
            2,
            partial(_run, settings),
            VIRTUAL_CLOCK,
            FLANNEL,
        )
        for name, settings in VARIANTS.items()
    ),
    Feature(
        "virtual.nodes",
        "`add_node` and `remove_node`, nodes",
        2,
        _add_nodes,
        VIRTUAL_CLOCK,
        FLANNEL._replace(label="starting with them"),
    ),
]
