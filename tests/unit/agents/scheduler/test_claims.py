"""Where a pod's volumes let it run, with the real scheduler's messages."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.scheduler.core.algorithm import schedule
from podwire.agents.scheduler.core.claims import CLAIM_IN_USE, PodClaims, Storage, claims_of
from podwire.agents.scheduler.core.cluster import ClusterState, pod_info
from podwire.emulator.kube.client.store import Store

Object = dict[str, Any]
LATER: Object = {
    "metadata": {"name": "later"},
    "volumeBindingMode": "WaitForFirstConsumer",
}
BOUND = {"status": {"phase": "Bound"}}


def claim(class_: str | None = "later", volume: str = "", **more: Any) -> Object:
    spec = {"volumeName": volume} if volume else {"storageClassName": class_}
    return {"metadata": {"name": "data", "namespace": "a"}, "spec": spec, **more}


def volume_on(node: str) -> Object:
    here = {"key": "host", "operator": "In", "values": [node]}
    term = {"nodeSelectorTerms": [{"matchExpressions": [here]}]}
    return {"metadata": {"name": "v"}, "spec": {"nodeAffinity": {"required": term}}}


def look_up(found: Object | None, *volumes: Object, **class_fields: Any) -> PodClaims:
    stores = [Store(), Store(), Store()]
    classes = [LATER | class_fields]
    for store, objects in zip(stores, ([found] if found else [], volumes, classes), strict=True):
        for obj in objects:
            store.put(obj)
    return claims_of(pod_info(POD), Storage(*stores))


POD: Object = {
    "metadata": {"name": "p", "namespace": "a", "uid": "u"},
    "spec": {
        "containers": [],
        "volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}],
    },
}


def decide(claims: PodClaims) -> tuple[str, str]:
    cluster = ClusterState()
    for name in ("n1", "n2"):
        cluster.set_node({"metadata": {"name": name, "labels": {"host": name}}})
    return schedule(pod_info(POD), cluster, random.Random(1), claims)[:2]


HELPLESS = "preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling."


@pytest.mark.parametrize(
    ("found", "problem"),
    [
        (None, 'persistentvolumeclaim "data" not found'),
        (
            {"metadata": {"name": "data", "namespace": "a", "deletionTimestamp": "now"}},
            'persistentvolumeclaim "data" is being deleted',
        ),
        (claim("at-once"), "pod has unbound immediate PersistentVolumeClaims"),
        (
            claim(volume="gone", **BOUND),
            'persistentvolumeclaim "data" bound to non-existent persistentvolume "gone"',
        ),
    ],
)
def test_a_claim_that_no_node_can_satisfy_is_reported(found: Object | None, problem: str) -> None:
    said = f"0/2 nodes are available: {problem}. {HELPLESS}"
    assert decide(look_up(found)) == ("", said)


def test_a_pod_runs_where_its_volume_is() -> None:
    bound = claim(volume="v", **BOUND)
    assert decide(look_up(bound, volume_on("n2"))) == ("n2", "")
    said = f"0/2 nodes are available: 2 node(s) had volume node affinity conflict. {HELPLESS}"
    assert decide(look_up(bound, volume_on("n3"))) == ("", said)


def test_a_claim_that_waits_for_its_pod_keeps_the_first_choice() -> None:
    claims = look_up(claim())
    assert [each["metadata"]["name"] for each in claims.waiting] == ["data"]
    assert decide(claims)[0] in ("n1", "n2")
    chosen = claim()
    chosen["metadata"]["annotations"] = {"volume.kubernetes.io/selected-node": "n2"}
    assert decide(look_up(chosen)) == ("n2", "")


def fits(claims: PodClaims, labels: dict[str, str]) -> bool:
    return not claims.reason_not_to_fit({"metadata": {"name": "n", "labels": labels}})


def test_a_class_provisions_only_in_its_allowed_topologies() -> None:
    terms = [{"matchLabelExpressions": [{"key": "rack", "values": [rack]}]} for rack in "12"]
    wanted, existing = claim(), volume_on("n1")
    wanted["spec"]["resources"] = {"requests": {"storage": "1Gi"}}
    existing["spec"] |= {"storageClassName": "later", "capacity": {"storage": "1Gi"}}
    existing["status"] = {"phase": "Available"}
    claims = look_up(wanted, existing, allowedTopologies=terms)
    # A node with a matching volume needs no provisioning.
    assert fits(claims, {"host": "n1"})
    assert [fits(claims, {"rack": rack}) for rack in "123"] == [True, True, False]
    assert not fits(claims, {})


def test_a_volumes_zone_label_excludes_nodes_of_other_zones() -> None:
    zone = "topology.kubernetes.io/zone"
    volume = {"metadata": {"name": "v", "labels": {zone: "a__b"}}, "spec": {}}
    claims = look_up(claim(volume="v", **BOUND), volume)
    assert [fits(claims, {zone: name}) for name in "abc"] == [True, True, False]
    assert fits(claims, {})


def test_a_read_write_once_pod_claim_has_one_user_whom_a_higher_priority_preempts() -> None:
    exclusive = claim(volume="v", **BOUND)
    exclusive["spec"]["accessModes"] = ["ReadWriteOncePod"]
    claims = look_up(exclusive, volume_on("n1"))
    cluster = ClusterState()
    cluster.set_node({"metadata": {"name": "n1", "labels": {"host": "n1"}}})
    incoming = pod_info(POD)
    cluster.confirm(incoming._replace(uid="elsewhere", namespace="b"), "n1")
    assert schedule(incoming, cluster, random.Random(1), claims).node == "n1"
    user = incoming._replace(uid="user")
    cluster.confirm(user, "n1")
    assert f"1 {CLAIM_IN_USE}." in schedule(incoming, cluster, random.Random(1), claims).message
    urgent = schedule(incoming._replace(priority=1), cluster, random.Random(1), claims)
    assert urgent.preemption is not None
    assert urgent.preemption.victims == (user,)
