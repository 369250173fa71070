"""``diagnose``, test reports and the map account for pods that are stuck without a finding."""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.map.core.snapshot import View
from podwire.testing.report.builder import sections
from tests.generated.diagnosis.accounting import checked_diagnosis
from tests.sim.map.test_live import map_of
from tests.support.builders import pod
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=2)]
FLANNEL = {"type": "flannel", "delegate": {"isDefaultGateway": True}}
CHAIN = {"name": "cbr0", "cniVersion": "1.0.0", "plugins": [{"type": "x"}, FLANNEL]}
PROBE_FAILURE = "readiness probe 'cat /ok' fails (cat: /ok: No such file or directory)"


def server(name: str, node: str = "node-0", **fields: Any) -> dict[str, Any]:
    obj = pod(name, node)
    obj["spec"]["containers"][0] |= {"image": "nginx", **fields}
    obj["spec"]["terminationGracePeriodSeconds"] = 1
    return obj


def never_ready() -> dict[str, Any]:
    return server("web", readinessProbe={"exec": {"command": ["cat", "/ok"]}})


async def install_plugin(cluster: Cluster, script: str) -> None:
    await cluster.exec("node-1", "tee", "/opt/cni/bin/x", stdin=f"#!/bin/sh\n{script}\n")
    await cluster.exec("node-1", "tee", "/etc/cni/net.d/05-x.conflist", stdin=json.dumps(CHAIN))


async def test_each_stuck_pod_gets_a_note_with_its_reason(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await install_plugin(cluster, """[ $CNI_COMMAND = ADD ] && echo '{"cniVersion": "1.0.0"}'""")
    held, waiting, done = server("held"), server("waiting"), server("done", command=["true"])
    held["metadata"]["finalizers"] = ["example.com/backup"]
    waiting["spec"]["initContainers"] = [{"name": "first", "image": "nginx"}]
    done["spec"]["restartPolicy"] = "Never"
    await cluster.apply([never_ready(), held, waiting, done, server("attached", "node-1")])
    await cluster.wait("pod/attached")
    await sh(cluster, "node-0", "kubectl delete pod held attached --wait=false")
    await asyncio.sleep(10)
    await install_plugin(cluster, "[ $CNI_COMMAND = ADD ] && sleep 9999")
    # Its hook never starts, so the note must not blame it.
    lifecycle = {"postStart": {"exec": {"command": ["true"]}}}
    await cluster.apply(server("hanging", "node-1", lifecycle=lifecycle))
    await asyncio.sleep(30)

    assert await cluster.diagnose() == []
    notes = [each for each in await checked_diagnosis(cluster) if each.subject.kind == "Pod"]
    causes = {each.subject.name: each.cause for each in notes}
    reasons = {
        "web": PROBE_FAILURE,
        "held": ": it still has the finalizer example.com/backup.",
        "waiting": ": it is waiting for its init container first to finish.",
        "attached": 'the kubelet cannot stop it (CNI plugin "x" failed (delete): ',
        "hanging": "has not finished setting up its volumes and network sandbox",
    }
    assert causes.keys() == reasons.keys()
    for name, reason in reasons.items():
        assert reason in causes[name]
    assert f"Note: {causes['web']}" in (await sections(cluster))["causes"]


async def test_a_running_post_start_hook_is_named(podwire_cluster: Cluster) -> None:
    def hooked(name: str, seconds: int) -> dict[str, Any]:
        lifecycle = {"postStart": {"exec": {"command": ["sleep", str(seconds)]}}}
        command = ["sleep", "9999"]
        return {"name": name, "image": "busybox", "command": command, "lifecycle": lifecycle}

    alone, second, initialized, sidecar = map(server, ("alone", "second", "initialized", "sidecar"))
    slow = hooked("slow", 9999)
    alone["spec"]["containers"] = initialized["spec"]["containers"] = [slow]
    second["spec"]["containers"] = [hooked("quick", 1), slow, hooked("later", 1)]
    initialized["spec"]["initContainers"] = [{"name": "a", "image": "busybox", "command": ["true"]}]
    sidecar["spec"]["initContainers"] = [slow | {"restartPolicy": "Always"}]
    await podwire_cluster.apply([alone, second, initialized, sidecar])

    for delay_s, kind in ((30, "pod-unready"), (120, "pod-stuck")):
        await asyncio.sleep(delay_s)
        findings = await checked_diagnosis(podwire_cluster)
        assert [each.kind for each in findings] == [kind] * 4
        for finding in findings:
            assert "waiting for its container slow to complete its postStart hook" in finding.cause


async def test_the_map_shows_a_note_until_the_pod_is_ready(podwire_cluster: Cluster) -> None:
    await podwire_cluster.apply(never_ready())
    async with contextlib.aclosing(map_of(podwire_cluster)) as live, asyncio.timeout(60):
        frames = live.frames(View())
        # The journal, which has the cluster's time, does not change while the 20 s pass.
        frame = await anext(each async for each in frames if "stuck_pods" in each)
        assert PROBE_FAILURE in frame["stuck_pods"][0]["cause"]
        assert frame["findings"] == []
        await sh(podwire_cluster, "web", "touch /ok")
        frame = await anext(each async for each in frames if "stuck_pods" not in each)
        assert frame["findings"] == []


async def test_strict_probes_report_a_probe_immediately(podwire_cluster: Cluster) -> None:
    await podwire_cluster.apply(never_ready())
    await asyncio.sleep(12)
    assert await podwire_cluster.diagnose(notes=True) == []
    (finding,) = await podwire_cluster.diagnose(strict_probes=True)
    assert finding.kind == "pod-probe"
    assert PROBE_FAILURE in finding.cause


async def test_the_finding_of_a_dead_node_covers_its_pods(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply([server("left", "node-1"), server("leaving", "node-1")])
    await cluster.wait("pod/leaving")
    async with cluster.crash("node-1"):
        await sh(cluster, "node-0", "kubectl delete pod leaving --wait=false")
        await asyncio.sleep(90)
        assert [each.kind for each in await checked_diagnosis(cluster)] == ["machine-down"]
