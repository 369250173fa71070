"""The map of a dual-stack cluster shows the IP version of a probe."""

from __future__ import annotations

import functools
import json
from typing import TYPE_CHECKING

import pytest

from podwire.diagnosis.gather import gather
from podwire.map import trace_files
from podwire.map.core.frame import Observation, frame_of
from podwire.map.core.last_known import without_objects
from podwire.map.core.probe.legs import path_of
from podwire.map.core.scene import draw
from podwire.map.core.scene.markup import markup
from podwire.map.core.snapshot import Snapshot, View
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2, ip_family="dual")
async def test_the_picture_of_an_ipv6_trace_has_ipv6_addresses_and_devices(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = podwire_cluster
    api, machines = cluster._api.client, cluster._machines
    await cluster.apply(pod("w1", "node-1", app="web"))
    await cluster.apply(service("web", ipFamilyPolicy="RequireDualStack"))
    await cluster.apply(pod("client", "node-0"))
    await cluster.wait("pod/client")
    web = await cluster.wait("service/web", "served")
    ipv4, ipv6 = web["spec"]["clusterIPs"]
    traced = await machines.trace(api, "default", "client", "web:80", False, False, 6)
    assert traced.delivered, traced.text()

    status, read = await machines.status(), functools.partial(gather, transport=machines.transport)
    monkeypatch.setattr(trace_files, "gather", read)
    picture = markup(draw(await trace_files.snapshot_for(traced, api, status), View()))
    live = Observation("c", Snapshot(await read(api, status)))
    probed = json.dumps(frame_of(live, View(version=path_of(traced).version))["scene"])
    for text in (picture, probed):
        assert f"[{ipv6}]:80" in text
        assert "flannel-v6.1" in text
        assert text.index(f"[{ipv6}]:80") < text.index(f"{ipv4}:80")
    assert f"{ipv4}:80" in json.dumps(frame_of(live, View())["scene"])
    # While the API server is down, neither version is diagnosed from old objects.
    assert not without_objects(live.snapshot.evidence, "down").of_version(6).objects
