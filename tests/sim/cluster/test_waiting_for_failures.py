"""``Cluster.wait`` fails as soon as its condition can no longer be met."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster, PodwireError

pytestmark = pytest.mark.slow

SPEC = {
    "restartPolicy": "Never",
    "containers": [{"name": "a", "image": "busybox", "command": ["sh", "-c", "exit 3"]}],
    "initContainers": [{"name": "b", "image": "busybox", "command": ["sh", "-c", "exit 4"]}],
}


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_wait_raises_with_the_reason_of_a_failure(podwire_cluster: Cluster) -> None:
    cluster, started = podwire_cluster, asyncio.get_running_loop().time()
    named = {"metadata": {"name": "x"}}
    job = {"backoffLimit": 0, "template": {"spec": SPEC}}
    await cluster.apply({"apiVersion": "batch/v1", "kind": "Job", **named, "spec": job})
    await cluster.apply({"apiVersion": "v1", "kind": "Pod", **named, "spec": SPEC})
    await cluster.wait("job/x", "condition=Failed")
    for name, condition, reason in (
        ("job/x", "ready", "has failed: BackoffLimitExceeded"),
        ("job/x", "condition=Complete", "has failed: BackoffLimitExceeded"),
        ("job/x", "jsonpath={.status.succeeded}=1", "has failed: BackoffLimitExceeded"),
        ("pod/x", "ready", "container b exited with code 4"),
        ("pod/x", "condition=Ready", "container b exited with code 4"),
        ("pod/x", "jsonpath={.status.phase}=Succeeded", "container b exited with code 4"),
    ):
        with pytest.raises(PodwireError, match=reason):
            await cluster.wait(name, condition, timeout=600)
    assert asyncio.get_running_loop().time() - started < 30
    # Labels can still change, and the object can still be deleted.
    for condition in ("delete", "jsonpath={.metadata.labels.seen}"):
        with pytest.raises(TimeoutError, match="within 1 s"):
            await cluster.wait("job/x", condition, timeout=1)
