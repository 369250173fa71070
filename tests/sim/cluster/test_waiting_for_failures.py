"""``Cluster.wait`` fails as soon as its condition can no longer be met."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster, PodwireError, UsageError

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


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_both_waits_accept_the_same_forms_of_jsonpath(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    spec = {"nodeSelector": {"no": "node"}, "containers": [{"name": "a", "image": "nginx"}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "x"}, "spec": spec}
    )

    async def kubectl(condition: str) -> int:
        words = ("kubectl", "wait", "pod/x", f"--for={condition}", "--timeout=1s")
        return (await cluster.exec("node-0", *words)).exit_code

    for form, value in (
        (".status.phase=VALUE", "Pending"),
        ("status.phase=VALUE", "Pending"),
        ("'{.status.phase}'=VALUE", "Pending"),
        ("'{.status.phase}=VALUE'", "Pending"),
        ('"{.status.phase}"="VALUE"', "Pending"),
        ('.spec.containers[?(@.name=="a")].image=VALUE', "nginx"),
        ('{.spec.containers[?(@.name!="b")].image}=VALUE', "nginx"),
    ):
        met, unmet = (f"jsonpath={form.replace('VALUE', each)}" for each in (value, "Running"))
        await cluster.wait("pod/x", met, timeout=1)
        with pytest.raises(TimeoutError):
            await cluster.wait("pod/x", unmet, timeout=1)
        assert (await kubectl(met), await kubectl(unmet)) == (0, 1)
    await cluster.wait("pod/x", "jsonpath=.status.phase", timeout=1)
    with pytest.raises(TimeoutError):
        await cluster.wait("pod/x", "jsonpath=.status.podIP", timeout=1)
    for wrong in ("{.status.phase}=", "{.status.phase", "{.status.phase}Pending", "=Pending"):
        with pytest.raises(UsageError, match="must have the form"):
            await cluster.wait("pod/x", f"jsonpath={wrong}")
        assert await kubectl(f"jsonpath={wrong}") == 1
