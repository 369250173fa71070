"""Draws the picture of docs/racks.md: a probe between two racks, in virtual time."""

from __future__ import annotations

import asyncio
from typing import Final

import podwire
from podwire.map.core.probe.legs import path_of
from podwire.map.core.probe.overlay import overlay_of
from podwire.map.core.scene import draw
from podwire.map.core.scene.markup import svg_file
from podwire.map.core.snapshot import LAYERS, Snapshot, View
from podwire.map.styles import stylesheet
from tests.support.cluster.diagnosis import evidence_of, set_scene
from tests.support.paths import ROOT

PICTURE: Final = ROOT / "docs/img/racks.svg"
# Long enough for routes to arrive.
SETTLE_S: Final = 20.0


async def _write() -> None:
    cluster = podwire.Cluster(network="calico", racks=2, nodes=4, clients=1, time="virtual")
    async with cluster:
        await set_scene(cluster)
        await asyncio.sleep(SETTLE_S)
        api = cluster._api.client
        traced = await cluster._machines.trace(api, "default", "client", "w1:80", False, False)
        assert traced.delivered, traced.cause
        path = path_of(traced)
        view = View(frozenset(LAYERS) - {"traffic"}, "default", pinned=path.pinned)
        scene = draw(Snapshot(await evidence_of(cluster)), view, overlay_of(path))
    PICTURE.write_text(svg_file(scene, stylesheet("probe.css")), "utf-8")


def write() -> None:
    """Write the picture."""
    podwire.run(_write, time="virtual", seed=0)
    print(PICTURE)
