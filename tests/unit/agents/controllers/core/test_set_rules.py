"""Which pods a DaemonSet and a StatefulSet create, replace and count."""

from __future__ import annotations

import random
from typing import Any

from podwire.agents.controllers.daemonset import core as daemonset
from podwire.agents.controllers.shared.core.revisions import REVISION_HASH
from podwire.agents.controllers.shared.core.template import template_hash
from podwire.agents.controllers.statefulset import core as statefulset
from podwire.emulator.kube.client.placement import NETWORK_UNAVAILABLE, NOT_READY
from tests.support.cluster.controller_values import (
    NOW,
    TEMPLATE,
    Object,
    controller_reference,
    names,
    obj,
    pod,
)

NEW, OLD = {REVISION_HASH: "new"}, {REVISION_HASH: "old"}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def workload(**spec: Any) -> Object:
    return obj(spec={"template": TEMPLATE, **spec})


def node(name: str, effect: str = "") -> Object:
    return obj(name, spec={"taints": [{"key": "edge", "effect": effect}]} if effect else {})


def daemon(name: str, labels: Object = NEW, **fields: Any) -> Object:
    """Return a pod on the node whose name is the first letter of its own."""
    return pod(name, **{"node": name[0], "labels": labels, **fields})


def meant_for(name: str) -> Object:
    return daemonset.daemon_pod(workload(), name, "new", random.Random(1))["spec"]


def daemon_step(owner: Object, nodes: list[Object], *pods: Object) -> tuple[list[str], ...]:
    plan = daemonset.plan_daemons(owner, nodes, pods, "new", NOW)
    return list(plan.create_on), names(plan.delete), names(plan.failed)


def test_a_daemon_pod_is_pinned_to_its_node_and_tolerates_its_problems() -> None:
    own = {"key": NOT_READY, "operator": "Exists", "effect": "NoExecute"}
    owner = workload(template={"spec": {"hostNetwork": True, "tolerations": [own]}})
    created = daemonset.daemon_pod(owner, "a", "new", random.Random(1))
    assert created["metadata"]["labels"] == NEW | {"pod-template-generation": "1"}
    keys = [each["key"] for each in created["spec"]["tolerations"]]
    assert (len(keys), keys[0], keys[-1]) == (7, NOT_READY, NETWORK_UNAVAILABLE)
    assert len(meant_for("a")["tolerations"]) == 6
    assert meant_for("a")["containers"] == TEMPLATE["spec"]["containers"]
    assert daemonset.target_node(created) == "a"


def test_only_a_name_in_the_affinity_gives_an_unscheduled_pod_its_node() -> None:
    fields = [{"key": "other", "values": ["x"]}, {"key": "metadata.name", "values": []}]
    terms = {"nodeSelectorTerms": [{}, {"matchFields": fields}]}
    assert daemonset.target_node(obj(spec={"affinity": {"nodeAffinity": {REQUIRED: terms}}})) == ""
    assert daemonset.target_node(obj()) == ""


def test_a_no_schedule_taint_keeps_a_daemon_pod_and_other_obstacles_remove_it() -> None:
    def eligible(effect: str = "", **spec: Any) -> tuple[bool, bool]:
        return daemonset.eligible(workload(template={"spec": spec}), node("a", effect))

    assert eligible() == eligible("PreferNoSchedule") == eligible(nodeName="a") == (True, True)
    assert eligible("NoSchedule") == (False, True)
    assert eligible("NoExecute") == (False, False)
    assert eligible(nodeName="b") == eligible(nodeSelector={"disk": "ssd"}) == (False, False)


def test_each_node_is_reconciled_separately() -> None:
    nodes = [node("a", "NoExecute"), node("b", "NoSchedule"), node("c", "NoSchedule")]
    nodes += [node("d"), node("e"), node("f"), node("g")]
    pods = [
        daemon("a-evicted"),
        daemon("b-stays"),
        daemon("d-failed", phase="Failed"),
        daemon("e-leaving", phase="Failed", deleting=True),
        daemon("f-unscheduled", node="", spec=meant_for("f"), created=-9000),
        daemon("f-newer", created=-1),
        daemon("f-stays"),
        daemon("x-unscheduled", node="", spec=meant_for("x")),
        daemon("x-leaving", node="", spec=meant_for("x"), deleting=True),
        daemon("x-bound"),
    ]
    deleted = ["a-evicted", "d-failed", "f-newer", "f-unscheduled", "x-unscheduled"]
    assert daemon_step(workload(), nodes, *pods) == (["g"], deleted, ["d-failed"])


def test_a_daemon_update_replaces_unavailable_pods_and_others_within_the_budget() -> None:
    def replaced(first: Object, most: object = None, **spec: Any) -> list[str]:
        rolling = None if most is None else {"maxUnavailable": most}
        owner = workload(**{"updateStrategy": {"rollingUpdate": rolling}, **spec})
        others = [daemon(name, OLD) for name in "bcd"]
        return daemon_step(owner, [node(name) for name in "abcd"], first, *others)[1]

    assert replaced(daemon("a", since=0)) == replaced(daemon("a"), 0) == ["b"]
    assert replaced(daemon("a"), "30%") == ["b", "c"]
    assert replaced(daemon("a", OLD, ready=False), 2) == ["a", "b"]
    assert replaced(daemon("a", deleting=True), 2) == ["b"]
    assert replaced(daemon("a", since=-1), minReadySeconds=2) == []
    assert replaced(daemon("x"), 4) == []
    assert replaced(daemon("a"), updateStrategy={"type": "OnDelete"}) == []


def surge_step(*pods: Object, most: object = 1, tainted: str = "", **spec: Any) -> tuple[str, str]:
    """Return the nodes to create on and the pods to delete, each joined by spaces."""
    owner = workload(updateStrategy={"rollingUpdate": {"maxSurge": most, "maxUnavailable": 0}})
    owner["spec"] |= spec
    nodes = [node(name, "NoSchedule" if name in tainted else "") for name in "abc"]
    create, delete, _ = daemon_step(owner, nodes, *pods)
    return " ".join(create), " ".join(delete)


def test_a_surge_starts_new_pods_next_to_old_ones_within_its_limit() -> None:
    a, b, c = (daemon(name, OLD) for name in "abc")
    assert surge_step(a, b, c) == ("a", "")
    assert surge_step(a, b, c, most="34%") == ("a b", "")
    assert surge_step(a, b, c, most="0%") == ("", "a")
    starting = daemon("a-new", ready=False, created=-1)
    assert surge_step(a, starting, b, c) == ("", "")
    assert surge_step(a, starting, b, c, most=2) == ("b", "")
    assert surge_step(a, daemon("a-new", phase="Failed"), b, c) == ("", "a-new")
    # Nodes without an available pod get a new one regardless of the limit.
    assert surge_step(a, starting, daemon("b", OLD, ready=False), c) == ("b", "")
    assert surge_step(a, starting, daemon("b", OLD, deleting=True), c) == ("b", "")


def test_a_surge_deletes_an_old_pod_once_its_successor_is_available_or_it_is_not_ready() -> None:
    a, b, c = (daemon(name, OLD) for name in "abc")
    new = daemon("a-new", since=-5, created=-9)
    assert surge_step(a, new, b, c) == ("b", "a")
    assert surge_step(a, new, b, c, minReadySeconds=6) == ("", "")
    unready = daemon("a", OLD, ready=False)
    assert surge_step(unready, new, b, c, minReadySeconds=6) == ("b", "a")
    # A new pod that cannot be scheduled, as with a hostPort, stalls the rollout.
    pending = daemon("a-new", phase="Pending", node="", spec=meant_for("a"))
    assert surge_step(a, pending, b, c) == ("", "")
    # When the template changes again, the oldest pod stays.
    assert surge_step(a, daemon("a-stuck", OLD, ready=False, created=-1), b, c) == ("a", "a-stuck")


def test_a_surge_keeps_an_old_pod_on_a_tainted_node_until_enough_others_are_available() -> None:
    assert surge_step(daemon("a", OLD), daemon("b"), daemon("c"), tainted="a") == ("", "a")
    starting = daemon("c", ready=False)
    assert surge_step(daemon("a", OLD), daemon("b"), starting, tainted="a") == ("", "")
    assert surge_step(daemon("a", OLD, ready=False), daemon("b"), starting, tainted="a") == (
        "",
        "a",
    )


def test_a_daemon_set_counts_as_updated_when_the_old_pods_are_gone() -> None:
    pods = [daemon("a", OLD, deleting=True), daemon("a-new", since=-4, created=-9)]
    owner = workload(minReadySeconds=10)
    status, again_s = daemonset.daemonset_status(owner, [node("a")], pods, "new", NOW)
    assert (status.get("updatedNumberScheduled"), status["numberAvailable"], again_s) == (
        None,
        1,
        6,
    )


def test_a_template_cannot_limit_how_long_a_daemon_pod_tolerates_an_unready_node() -> None:
    unlimited = {"key": NOT_READY, "operator": "Exists", "effect": "NoExecute"}
    own = unlimited | {"key": "edge", "tolerationSeconds": 5}
    found = daemonset.daemon_tolerations(
        {"tolerations": [unlimited | {"tolerationSeconds": 5}, own]}
    )
    assert (found[:2], len(found)) == ([unlimited, own], 7)


def test_a_pod_that_keeps_failing_on_a_node_is_replaced_at_doubling_intervals() -> None:
    backoff = daemonset.FailureBackoff(generation=1)

    def step(at: float, name: str = "a", phase: str = "Failed") -> tuple[int, int, float | None]:
        ended = (daemon(name, phase=phase),)
        plan, again_s = backoff.delay(daemonset.DaemonPlan((), ended, ended), NOW + at)
        return len(plan.delete), len(plan.failed), again_s

    deleted = (1, 1, None)
    assert [step(at) for at in (0, 0.25, 1, 2)] == [deleted, (0, 0, 0.75), deleted, (0, 0, 1)]
    assert step(2, "b") == step(2, phase="Succeeded") == deleted
    # After half an hour without a failure, the delays start again.
    assert [step(at) for at in (1802, 1802)] == [deleted, (0, 0, 1)]


def test_a_stateful_pod_gets_its_identity_labels_back() -> None:
    patch = statefulset.restore_identity(workload(), pod("web-2"))
    assert patch is not None
    labels = patch.body["metadata"]["labels"]
    assert labels == {statefulset.POD_NAME: "web-2", statefulset.POD_INDEX: "2"}
    assert statefulset.restore_identity(workload(), pod("web-2", labels=labels)) is None
    assert statefulset.restore_identity(workload(), pod("web-2", deleting=True)) is None


def test_the_current_revision_does_not_advance_with_on_delete() -> None:
    owner = workload(updateStrategy={"type": "OnDelete"}) | {"status": {"currentRevision": "old"}}
    status = statefulset.set_status(owner, [pod("web-0", labels=NEW)], "new", NOW)
    assert (status["currentRevision"], status["updatedReplicas"]) == ("old", 1)


def test_the_retention_policy_decides_who_owns_a_claim() -> None:
    def owners(ordinal: int, *references: Object, **policy: str) -> list[str]:
        owner = workload(replicas=1, persistentVolumeClaimRetentionPolicy=policy)
        claim = obj("data", ownerReferences=references)
        found = statefulset.claim_owners(owner, pod(f"web-{ordinal}"), claim)
        return [each["name"] for each in found]

    both = {"whenDeleted": "Delete", "whenScaled": "Delete"}
    by_set, by_pod = controller_reference("web"), controller_reference("web-0")
    assert owners(0, by_set) == owners(0, by_pod, whenScaled="Delete") == []
    assert owners(0, **both) == owners(1, whenDeleted="Delete") == ["web"]
    assert owners(1, by_set, **both) == ["web-1"]
    assert owners(0, controller_reference("operator"), **both) == ["operator"]
    assert owners(0, {"name": "backup", "uid": "b"}, **both) == ["backup", "web"]


def test_the_status_of_a_daemon_set_counts_the_oldest_active_pod_of_each_node() -> None:
    nodes = [node("a"), node("b", "NoSchedule"), node("c"), node("d"), node("e")]
    pods = [
        daemon("a-failed", phase="Failed"),
        daemon("b"),
        daemon("c", OLD),
        daemon("c-newer", ready=False, created=-1),
        daemon("d", since=-7),
        daemon("e", ready=False),
    ]
    status, again_s = daemonset.daemonset_status(
        workload(minReadySeconds=10), nodes, pods, "new", NOW
    )
    required = {
        "desiredNumberScheduled": 4,
        "currentNumberScheduled": 3,
        "numberMisscheduled": 1,
        "numberReady": 2,
        "observedGeneration": 0,
    }
    optional = {"updatedNumberScheduled": 2, "numberAvailable": 1, "numberUnavailable": 3}
    assert (status, again_s) == (required | optional, 3)
    empty = daemonset.daemonset_status(workload(), [], [], "new", NOW)
    assert empty == (dict.fromkeys(required, 0), None)
    status, _ = daemonset.daemonset_status(workload(), nodes, [daemon("a", since=0)], "new", NOW)
    assert status["numberAvailable"] == 1


def test_the_revision_of_a_set_is_the_hash_of_its_template() -> None:
    assert daemonset.daemon_hash(workload()) == template_hash(TEMPLATE)
    collided = workload() | {"status": {"collisionCount": 1}}
    assert daemonset.daemon_hash(collided) == template_hash(TEMPLATE, 1)
    assert statefulset.update_hash(workload()) == template_hash(TEMPLATE)


def member(ordinal: int, labels: Object = NEW, **fields: Any) -> Object:
    return pod(f"web-{ordinal}", labels=labels, **fields)


def set_step(*pods: Object, **spec: Any) -> tuple[list[int], list[str]]:
    plan = statefulset.plan_pods(workload(**spec), pods, "new", NOW)
    return list(plan.create), names(plan.delete)


def test_ordinals_and_the_partition_count_from_the_start() -> None:
    assert statefulset.wanted_ordinals(workload()) == range(1)
    assert statefulset.partition_of(workload()) == 0
    rolling = {"rollingUpdate": {"partition": 1}}
    shifted = workload(replicas=2, ordinals={"start": 5}, updateStrategy=rolling)
    assert statefulset.wanted_ordinals(shifted) == range(5, 7)
    assert statefulset.partition_of(shifted) == 6


def test_the_next_member_waits_until_the_previous_one_is_available() -> None:
    owner = workload(replicas=3, minReadySeconds=10)
    plan = statefulset.plan_pods(owner, [member(0), member(1, since=-7)], "new", NOW)
    assert plan == statefulset.SetPlan(again_s=3)
    assert set_step(member(0, since=0), pod("stranger"), replicas=3) == ([1], [])
    assert set_step(member(0, deleting=True), replicas=2) == ([], [])
    assert set_step(member(0, phase="Failed", deleting=True), replicas=2) == ([], [])


def test_a_scale_down_waits_for_a_terminating_member_unless_it_is_parallel() -> None:
    pods = member(0), member(1, ready=False), member(2, ready=False), member(3, deleting=True)
    assert set_step(*pods) == set_step(*pods[:3]) == ([], [])
    assert set_step(*pods[:2]) == ([], ["web-1"])
    assert set_step(*pods, podManagementPolicy="Parallel") == ([], ["web-2", "web-1"])


def test_an_update_replaces_one_member_at_a_time_when_nothing_else_is_to_do() -> None:
    def parallel(*pods: Object, **spec: Any) -> tuple[list[int], list[str]]:
        return set_step(member(0, OLD), *pods, replicas=2, podManagementPolicy="Parallel", **spec)

    assert parallel(member(1, OLD)) == ([], ["web-1"])
    assert parallel(member(1)) == ([], ["web-0"])
    assert parallel(member(1, OLD, deleting=True)) == parallel(member(1, ready=False)) == ([], [])
    assert parallel() == ([1], [])
    assert parallel(member(1), member(2)) == ([], ["web-2"])
    assert parallel(member(1), updateStrategy={"type": "OnDelete"}) == ([], [])


def test_a_members_claims_replace_volumes_of_the_same_name() -> None:
    owner = workload(serviceName="db", volumeClaimTemplates=[obj("data")])
    inherited = {"annotations": {"a": "1"}, "finalizers": ["f"]}
    volumes = [{"name": "data", "emptyDir": {}}, {"name": "cache", "emptyDir": {}}]
    template = {"metadata": inherited, "spec": {"volumes": volumes}}
    created = statefulset.make_pod(owner, 2, template, "new")
    claimed = {"name": "data", "persistentVolumeClaim": {"claimName": "data-web-2"}}
    assert created["spec"] == {
        "hostname": "web-2",
        "subdomain": "db",
        "volumes": [claimed, volumes[1]],
    }
    assert {key: created["metadata"][key] for key in inherited} == inherited
    assert statefulset.make_pod(workload(), 2, {}, "new")["spec"] == {"hostname": "web-2"}


def test_a_claim_belongs_to_its_set_only_if_it_is_deleted_with_it() -> None:
    def claim_metadata(**spec: Any) -> Object:
        template = obj("data", labels={"tier": "fast"}, annotations={"a": "1"})
        selector = {"matchLabels": {"app": "web"}}
        owner = workload(selector=selector, volumeClaimTemplates=[template], **spec)
        return statefulset.make_claims(owner, 2)[0]["metadata"]

    expected = {
        "name": "data-web-2",
        "namespace": "shop",
        "labels": {"tier": "fast", "app": "web"},
        "annotations": {"a": "1"},
    }
    assert claim_metadata() == expected
    owned = claim_metadata(persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"})
    assert owned == expected | {"ownerReferences": [controller_reference(kind="StatefulSet")]}
    assert statefulset.retention_of(workload(), "whenScaled") == "Retain"
    assert statefulset.make_claims(workload(), 2) == []


def test_the_status_of_a_stateful_set_counts_live_pods_by_revision() -> None:
    owner = workload(replicas=3, minReadySeconds=10) | {"status": {"currentRevision": "old"}}
    pods = [
        member(0, OLD),
        member(1, since=-1),
        member(2, ready=False),
        member(3, OLD, deleting=True),
        member(4, phase="Failed"),
    ]
    constant = {"observedGeneration": 0, "updateRevision": "new", "collisionCount": 0}
    assert statefulset.set_status(owner, pods, "new", NOW) == constant | {
        "replicas": 4,
        "readyReplicas": 3,
        "availableReplicas": 2,
        "currentRevision": "old",
        "currentReplicas": 1,
        "updatedReplicas": 2,
    }
    empty = {"replicas": 0, "availableReplicas": 0, "currentRevision": "new"}
    assert statefulset.set_status(workload(), [], "new", NOW) == constant | empty
    just_ready = statefulset.set_status(workload(), [member(0, since=0)], "new", NOW)
    assert just_ready["availableReplicas"] == 1


def test_a_member_has_volumes_if_it_has_either_claims_or_its_own() -> None:
    with_claim = workload(volumeClaimTemplates=[obj("data")])
    [claimed] = statefulset.make_pod(with_claim, 0, {}, "new")["spec"]["volumes"]
    assert claimed["name"] == "data"
    own = [{"name": "cache", "emptyDir": {}}]
    created = statefulset.make_pod(workload(), 0, {"spec": {"volumes": own}}, "new")
    assert created["spec"]["volumes"] == own
    assert statefulset.make_claims(with_claim, 0)[0]["metadata"]["labels"] == {}
