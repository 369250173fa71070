"""The rules that several controllers share: owners, expectations, pods and templates."""

from __future__ import annotations

import random
import zlib

import pytest

from podwire.agents.controllers.shared.core import claims
from podwire.agents.controllers.shared.core.actions import Delete, Patch, replacing, soonest
from podwire.agents.controllers.shared.core.expectations import Expectations
from podwire.agents.controllers.shared.core.numbers import replicas_of, scaled_value
from podwire.agents.controllers.shared.core.pods import (
    DELETION_COST,
    available_in_s,
    by_node,
    deletion_order,
    disruption_patch,
    phase_of,
)
from podwire.agents.controllers.shared.core.replicas import plan_replicas, replicaset_status
from podwire.agents.controllers.shared.core.revisions import REVISION_HASH, revision_actions
from podwire.agents.controllers.shared.core.template import (
    fnv32a,
    normal,
    pod_from_template,
    safe_encode,
    template_hashes,
)
from podwire.emulator.kube.client.resource import (
    CONTROLLERREVISIONS,
    DAEMONSETS,
    PODS,
    REPLICASETS,
    STATEFULSETS,
)
from podwire.emulator.kube.client.store import Store
from tests.support.cluster.controller_values import (
    NOW,
    TEMPLATE,
    Object,
    condition,
    controller_reference,
    names,
    obj,
    pod,
)

WEB = {"app": "web"}
OWNER = obj(spec={"selector": {"matchLabels": WEB}})
OURS, THEIRS = controller_reference("web"), controller_reference("other")
NO_CONTROLLER = {"kind": "ConfigMap", "name": "plain", "uid": "uid-plain"}


def store_of(*objects: Object) -> Store:
    store = Store()
    store.index_by(claims.OWNER_INDEX, claims.by_controller)
    for each in objects:
        store.put(each)
    return store


def claimed(owner: Object) -> claims.Claims:
    pods = [
        obj("foreign", labels=WEB, ownerReferences=[THEIRS]),
        obj("kept", labels=WEB, ownerReferences=[OURS]),
        obj("relabeled", ownerReferences=[NO_CONTROLLER, OURS]),
        obj("orphan", labels=WEB, ownerReferences=[NO_CONTROLLER]),
        obj("bare", labels=WEB),
        obj("leaving", labels=WEB, deleting=True),
        obj("unrelated"),
    ]
    return claims.claim(owner, REPLICASETS, claims.selector_of(owner), pods, PODS)


def owners_patch(name: str, *owners: Object) -> Patch:
    metadata = {"uid": f"uid-{name}", "resourceVersion": "7", "ownerReferences": list(owners)}
    return Patch(PODS, "shop", name, {"metadata": metadata})


def test_an_owner_adopts_matching_orphans_and_releases_what_no_longer_matches() -> None:
    mine, patches = claimed(OWNER)
    assert names(mine) == ["kept", "orphan", "bare"]
    assert patches == (
        owners_patch("relabeled", NO_CONTROLLER),
        owners_patch("orphan", NO_CONTROLLER, OURS),
        owners_patch("bare", OURS),
    )


def test_an_owner_that_is_being_deleted_adopts_and_releases_nothing() -> None:
    mine, patches = claimed(obj(spec=OWNER["spec"], deleting=True))
    assert (names(mine), patches) == (["kept"], ())


def test_an_owner_considers_its_dependents_and_the_orphans_of_its_namespace() -> None:
    pods = store_of(
        obj("own", ownerReferences=[OURS]),
        obj("foreign", ownerReferences=[THEIRS]),
        obj("orphan"),
        obj("far", namespace="other"),
    )
    assert names(claims.candidates(OWNER, pods)) == ["own", "orphan"]


def test_only_a_live_orphan_has_adopters() -> None:
    owners = store_of(OWNER, obj("db", spec={"selector": {"app": "db"}}), obj("no-selector"))
    assert claims.adopters(obj(labels=WEB), owners) == [OWNER]
    assert claims.adopters(obj(labels=WEB, deleting=True), owners) == []
    assert claims.adopters(obj(labels=WEB, ownerReferences=[THEIRS]), owners) == []


def test_the_key_of_an_owner_needs_a_controller_of_the_right_kind() -> None:
    assert claims.owner_key(obj("pod", ownerReferences=[OURS]), REPLICASETS) == "shop/web"
    assert claims.owner_key(obj("pod", ownerReferences=[OURS]), DAEMONSETS) is None
    assert claims.owner_key(obj("pod"), REPLICASETS) is None


def test_a_missing_empty_or_malformed_selector_claims_nothing() -> None:
    malformed = {"matchExpressions": [{"key": "a", "operator": "Near"}]}
    for selector in (None, {}, {"matchLabels": {}}, malformed):
        assert claims.selector_of(obj(spec={"selector": selector})) is None
    of_replication_controller = claims.selector_of(obj(spec={"selector": WEB}))
    assert of_replication_controller.matches(WEB)
    assert not of_replication_controller.matches({})


def test_expectations_are_satisfied_when_every_change_was_seen() -> None:
    expected = Expectations()
    expected.expect_creations("web", 1, now=0)
    expected.expect_creations("web", 1, now=0)
    expected.creation_seen("web")
    assert (expected.satisfied("web", 0), expected.satisfied("db", 0)) == (False, True)
    expected.expect_deletion("web", "u1", now=0)
    expected.creation_seen("web")
    expected.deletion_seen("web", "another")
    assert not expected.satisfied("web", 0)
    expected.deletion_seen("web", "u1")
    assert expected.satisfied("web", 0)


def test_an_unexpected_creation_does_not_count_for_a_later_one() -> None:
    expected = Expectations()
    expected.creation_seen("web")
    expected.deletion_seen("web", "u1")
    expected.expect_creations("web", 0, now=0)
    expected.creation_seen("web")
    expected.expect_creations("web", 1, now=0)
    assert not expected.satisfied("web", 0)
    expected.forget("web")
    assert expected.satisfied("web", 0)


def test_expectations_expire_five_minutes_after_the_latest_one() -> None:
    expected = Expectations()
    expected.expect_creations("web", 1, now=0)
    expected.expect_deletion("web", "u1", now=100)
    assert not expected.satisfied("web", 400)
    assert expected.satisfied("web", 401)


@pytest.mark.parametrize(
    ("value", "down", "up"),
    [("25%", 2, 3), ("1010%", 101, 101), (7, 7, 7), (None, 0, 0), ("x%", 0, 0), ("x", 0, 0)],
)
def test_a_percentage_of_ten_is_rounded_as_requested(value: object, down: int, up: int) -> None:
    assert scaled_value(value, 10, round_up=False) == down
    assert scaled_value(value, 10, round_up=True) == up


def test_missing_fields_have_the_defaults_of_the_api() -> None:
    assert (replicas_of(obj()), replicas_of(obj(spec={"replicas": 0}))) == (1, 0)
    assert phase_of(obj()) == "Pending"
    assert (by_node(pod()), by_node(pod(node=""))) == (("n1",), ())
    assert (soonest(None, 3, 0), soonest(None)) == (0, None)


def test_a_replacing_patch_also_changes_the_type_of_a_value() -> None:
    assert replacing({"a": {"b": 1}, "c": 2}, {"a": 1, "c": {"d": 3}}) == {"a": 1, "c": {"d": 3}}
    assert replacing(None, {"a": 1}) == {"a": 1}


def test_a_pod_is_available_once_it_has_been_ready_for_long_enough() -> None:
    assert available_in_s(pod(since=-4), 10, NOW) == 6
    assert available_in_s(pod(since=-11), 10, NOW) == 0
    assert available_in_s(pod(since=5), 0, NOW) == 0
    assert available_in_s(pod(ready=False), 0, NOW) is None
    assert available_in_s(obj(), 0, NOW) is None


def test_each_criterion_for_deletion_counts_only_if_all_before_it_are_equal() -> None:
    def restarted(*counts: int) -> Object:
        return {"containerStatuses": [{"restartCount": count} for count in counts] + [{}]}

    ordered = [
        pod(node="", created=-9000),
        pod(phase="Pending", created=-8000),
        pod(phase="Unknown", created=-7000),
        pod(ready=False, since=-900, created=-1),
        pod(ready=False, since=-1, created=-6000),
        pod(annotations={DELETION_COST: "-1"}, created=-5000),
        pod(since=-1, created=-4000),
        pod(status=restarted(0, 2), created=-3000),
        pod(status=restarted(1, 1), created=-2000),
        pod(annotations={DELETION_COST: "invalid"}, created=-10),
        pod(status=restarted(), created=-20),
        pod(created=-30),
        pod(annotations={DELETION_COST: "1"}, created=-1),
    ]
    keys = [deletion_order(each, doubled_up=0) for each in ordered]
    assert keys == sorted(set(keys))


def test_a_disruption_replaces_an_earlier_one_and_keeps_other_conditions() -> None:
    ready = condition("Ready")
    victim = pod(status={"conditions": [condition("DisruptionTarget", "False"), ready]})
    conditions = [ready, condition("DisruptionTarget", since=0, reason="Why", message="text")]
    body = {"metadata": {"uid": "uid-pod"}, "status": {"conditions": conditions}}
    assert disruption_patch(victim, "Why", "text", NOW) == Patch(
        PODS, "shop", "pod", body, "status"
    )


def test_only_active_pods_are_replicas() -> None:
    pods = [pod("old"), pod("new", created=-1), pod(phase="Failed"), pod(deleting=True)]
    assert plan_replicas(3, pods) == (1, ())
    assert plan_replicas(2, pods) == (0, ())
    assert plan_replicas(1, pods) == (0, (pods[1],))


def test_the_status_of_a_replica_set_counts_active_pods_and_omits_zeros() -> None:
    replica_set = obj(spec={"template": TEMPLATE, "minReadySeconds": 10}, generation=3)
    pods = [
        pod(labels=WEB),
        pod(since=-9),
        pod(since=-3),
        pod(labels=WEB, ready=False),
        pod(labels=WEB, deleting=True),
    ]
    counts = {"replicas": 4, "fullyLabeledReplicas": 2, "readyReplicas": 3, "availableReplicas": 1}
    assert replicaset_status(replica_set, pods, None, NOW) == (
        counts | {"observedGeneration": 3},
        1,
    )
    assert replicaset_status(obj(), [], None, NOW) == (
        {"replicas": 0, "observedGeneration": 0},
        None,
    )
    assert replicaset_status(obj(), [pod(since=0)], None, NOW)[0]["availableReplicas"] == 1


def revision(number: int) -> Object:
    return obj(f"r{number}", labels={REVISION_HASH: f"h{number}"}) | {"revision": number}


def test_ten_unused_revisions_are_kept_by_default() -> None:
    revisions = [revision(number) for number in range(13, 0, -1)]
    owner = obj(spec={"template": TEMPLATE})
    deletion = Delete(CONTROLLERREVISIONS, "shop", "r2", "uid-r2")
    assert revision_actions(owner, STATEFULSETS, revisions, ["h1"], "h13") == [deletion]
    assert revision_actions(owner, STATEFULSETS, revisions, ["h1", "h2", "h3"], "h13") == []


def test_revisions_are_numbered_from_one_and_have_the_labels_of_their_template() -> None:
    owner = obj(spec={"template": TEMPLATE})
    for known, number in (([], 1), ([revision(0)], 1), ([revision(4), revision(2)], 5)):
        [create] = revision_actions(owner, DAEMONSETS, known, [], "new")
        assert create.obj["revision"] == number
        assert create.obj["metadata"]["labels"] == {"app": "web", REVISION_HASH: "new"}


def test_the_hash_functions_are_those_of_go() -> None:
    # The first two are test vectors of FNV-1a.  The alphabet is "bcdfghjklmnpqrstvwxz2456789".
    assert (fnv32a(b""), fnv32a(b"foobar")) == (0x811C9DC5, 0xBF9CF968)
    assert safe_encode("0123456789") == "456789bcdf"


def test_a_hash_depends_on_the_canonical_template_and_the_collision_count() -> None:
    # Another hash would replace all pods of a cluster that is resumed after an upgrade.
    template, canonical = {"spec": {"b": 1, "a": 2}}, b'{"spec":{"a":2,"b":1}}'
    number, adler = str(fnv32a(canonical)), str(zlib.adler32(canonical))
    assert template_hashes(template) == (safe_encode(number), safe_encode(number))
    assert template_hashes(template, style="number") == (number, safe_encode(number))
    assert template_hashes(template, style="adler") == (adler, adler)
    collided = str(fnv32a(canonical + b"\x01" + bytes(7)))
    assert template_hashes(template, 1, "number").label == collided


def test_empty_fields_and_the_hash_label_do_not_distinguish_templates() -> None:
    spec = {"containers": [{"name": "", "env": [], "resources": {"limits": {}}, "tty": None}]}
    only_hash = {"metadata": {"labels": {"pod-template-hash": "x"}}, "spec": spec}
    assert normal(only_hash) == {"spec": {"containers": [{"name": ""}]}}
    metadata = {"labels": WEB, "annotations": {"a": "1"}}
    assert normal({"metadata": metadata}) == {"metadata": metadata}


def test_a_pod_gets_the_metadata_of_its_template_and_a_name_of_at_most_63_characters() -> None:
    inherited = {"labels": WEB, "annotations": {"a": "1"}, "finalizers": ["f"]}
    template = {"metadata": {"name": "ignored", **inherited}, "spec": TEMPLATE["spec"]}
    created = pod_from_template(OWNER, REPLICASETS, template, random.Random(1))
    name = created["metadata"].pop("name")
    assert (name[:4], len(name)) == ("web-", 9)
    own = {"generateName": "web-", "namespace": "shop", "ownerReferences": [OURS]}
    assert (created["metadata"], created["spec"]) == (own | inherited, TEMPLATE["spec"])

    bare = pod_from_template(OWNER, REPLICASETS, {}, random.Random(1), stem="x" * 70)
    assert (len(bare["metadata"]["name"]), bare["metadata"]["labels"], bare["spec"]) == (63, {}, {})
