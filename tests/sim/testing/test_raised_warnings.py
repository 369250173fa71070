"""Under ``-W error``, a warning reaches the test, and leaves no work half done."""

from __future__ import annotations

import pytest

from podwire import Cluster, PodwireWarning
from tests.support.builders import pod

pytestmark = [
    pytest.mark.podwire(time="virtual", nodes=1, dns=False),
    pytest.mark.filterwarnings("error"),
]


async def test_the_whole_manifest_is_applied(podwire_cluster: Cluster) -> None:
    doubtful = pod("milli")
    doubtful["spec"]["containers"][0]["resources"] = {"requests": {"memory": "100m"}}
    with pytest.raises(PodwireWarning, match="pods/milli: "):
        await podwire_cluster.apply([doubtful, pod("web")])
    assert await podwire_cluster.get("pod/web")


async def test_a_node_is_added(podwire_cluster: Cluster) -> None:
    with pytest.raises(PodwireWarning, match="is also the address of controlplane"):
        await podwire_cluster.add_node(ip="172.17.4.101")
    assert podwire_cluster.nodes == ("node-0", "node-1")
