"""The first fault that a new user tries: a cut between a client and its server."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest
import yaml

from podwire.testing.report.builder import sections
from tests.sim.map.test_live import watching
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_an_unready_client_is_an_effect_of_the_cut(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    *others, client = yaml.safe_load_all((ROOT / "examples/hello.yaml").read_text())
    (container,) = client["spec"]["containers"]
    container["readinessProbe"] = container.pop("startupProbe") | {"failureThreshold": 3}
    await cluster.apply([*others, client])
    await cluster.wait("pod/client")
    async with cluster.cut("node-0", "node-1"):
        await asyncio.sleep(8)  # the probe has failed, but the nodes' ARP entries are still valid
        (cut,) = await cluster.diagnose()
        assert cut.kind == "link-cut"
        assert "pod-probe" in cut.replaced_kinds
        async with watching(cluster) as frame:
            await asyncio.sleep(2)
            cause, effect = frame["findings"]
    assert cause["remedy_parts"][0]["text"].startswith("podwire heal")
    assert (effect["kind"], effect["remedy_parts"]) == ("pod-probe", [])
    assert effect["cause"].endswith("the link between node-0 and node-1 is cut.")
    assert "Correct the readinessProbe" not in (await sections(cluster))["causes"]
