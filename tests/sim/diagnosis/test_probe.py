"""``trace`` probes as the client would."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.diagnosis import set_scene

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual")
async def test_a_failure_has_a_cause(podwire_cluster: Cluster) -> None:
    await set_scene(podwire_cluster)
    healthy = await podwire_cluster.trace("client", "web:80")
    assert (healthy.delivered, healthy.cause, healthy.remedy) == (True, "", ""), healthy.text
    assert "81" in (await podwire_cluster.trace("client", "web:81")).cause
