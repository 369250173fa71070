"""The map of a running cluster with racks: a probe's path, sessions and a failed link."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET

import pytest

from podwire.map.core.details import details
from podwire.map.core.probe.document import as_html, as_svg
from podwire.map.core.probe.legs import path_of
from podwire.map.core.probe.placement import tracks_of
from podwire.map.core.scene import draw, layout
from podwire.map.core.scene.markup import markup
from podwire.map.core.snapshot import LAYERS, Snapshot, View
from podwire.map.core.traffic import Traffic
from tests.support.cluster.diagnosis import evidence_of, sh
from tests.support.map_scenarios import readings_of

if TYPE_CHECKING:
    from podwire import Cluster

ALL = View(layers=frozenset(LAYERS))


@pytest.mark.podwire(nodes=2, racks=2, time="virtual")
async def test_a_probe_follows_its_links_and_a_failed_one_shows(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    api = cluster._api.client
    traced = await cluster._machines.trace(api, "default", "node-0", "node-1", False, False)
    snapshot, path = Snapshot(await evidence_of(cluster)), path_of(traced)
    places = layout(snapshot, ALL)
    tracks = tracks_of(path, places)
    for is_back, direction in ((False, "request"), (True, "reply")):
        stages = (e for e in traced.path if (e["kind"], e["direction"]) == ("router", direction))
        routers = [each["node"] for each in stages]
        own = [track for at, track in tracks.items() if path.legs[at].is_back == is_back]
        reached = {box for track in own for box in track.boxes}
        names = ("tor-0", "tor-1", "spine-0", "spine-1")
        assert len(routers) == 3
        assert {n for n in names if places.boxes[f"machine/{n}"] in reached} == set(routers)
        assert sum(len(track.lines) for track in own) >= len(routers) + 1
    for document in (as_svg, as_html):
        assert "BGP · 3 ASes · 4 of 4 sessions up" in document(traced, snapshot, "")

    traffic = Traffic(0)
    traffic.update(snapshot.evidence, {}, 1, readings_of(snapshot.evidence, 1))
    await sh(cluster, "tor-0", "ip link set eth1 down")
    await asyncio.sleep(1)
    await sh(cluster, "node-0", "ping -c 20 -i 0.01 -s 1400 172.20.1.11")
    evidence = await evidence_of(cluster)
    traffic.update(evidence, {}, 2, readings_of(evidence, 2))
    snapshot = Snapshot(evidence, nic_loads=traffic.nic_loads())
    picture = ET.fromstring(markup(draw(snapshot, ALL)))
    (failed,) = picture.iterfind(".//*[@data-state='bad']")
    assert failed.get("data-key") == "link/spine-0/tor-0"
    assert len(picture.findall(".//*[@class='session bgp down']")) == 1
    loaded = picture.iterfind(".//*[@class='cable loaded']/..")
    links = {"segment/rack-0", "link/spine-1/tor-0", "link/spine-1/tor-1", "segment/rack-1"}
    assert links <= {each.get("data-key") for each in loaded}

    link, router = (details(snapshot, e) for e in ("link/spine-0/tor-0", "machine/tor-0"))
    assert link is not None
    assert router is not None
    (rows,) = (each["rows"] for each in link["tables"] if each["title"] == "Interfaces")
    assert {row[0]: row[2] for row in rows} == {"tor-0 eth1": "down", "spine-0 eth0": "no carrier"}
    assert {"Cut the link to spine-1", "Power off"} <= {e["label"] for e in router["actions"]}
