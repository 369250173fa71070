"""How claims and volumes are bound, provisioned and released."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.ephemeralvolume.core import plan_claims
from podwire.agents.controllers.persistentvolume.core import (
    BOUND_MARKS,
    IS_DEFAULT,
    LOCAL_PATH,
    plan_claim,
    plan_volume,
)
from podwire.agents.controllers.shared.core.actions import Delete, Plan
from podwire.agents.controllers.shared.core.protection import plan_protection
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMES
from podwire.emulator.kube.client.volume_matching import NO_PROVISIONER, claim_ref
from tests.support.cluster.controller_values import Object, events, obj, writes

NODE = obj("n1", labels={"kubernetes.io/hostname": "host-1"})
REFERENCE = claim_ref(obj("data"))
BOUND = {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "2Gi"}}


def claim(*, status: Object | None = None, **spec: Any) -> Object:
    defaults = {"storageClassName": "fast", "resources": {"requests": {"storage": "1Gi"}}}
    return obj("data", spec=defaults | spec, status=status)


def volume(name: str = "pv", size: str = "2Gi", *, phase: str = "", **spec: Any) -> Object:
    defaults = {"storageClassName": "fast", "accessModes": ["ReadWriteOnce"]}
    spec = defaults | {"capacity": {"storage": size}} | spec
    return obj(name, namespace="", spec=spec, status={"phase": phase} if phase else None)


def storage_class(provisioner: str = LOCAL_PATH, **fields: str) -> Object:
    return obj("fast") | {"provisioner": provisioner, **fields}


def patches(plan: Plan) -> list[tuple[str, Object]]:
    return [(action.name, action.body) for action in writes(plan)]


def marked(subject: Object) -> Object:
    subject["metadata"]["annotations"] = dict(BOUND_MARKS)
    return subject


def test_a_claim_that_names_its_volume_is_marked_as_bound_but_not_by_the_controller() -> None:
    bound_volume = volume(claimRef=REFERENCE, phase="Bound")
    plan = plan_claim(claim(volumeName="pv", status=BOUND), [bound_volume], [], None)
    marks = {"pv.kubernetes.io/bind-completed": "yes"}
    assert patches(plan) == [("data", {"metadata": {"annotations": marks}})]


def test_binding_writes_the_volume_first_and_only_what_is_missing() -> None:
    steps = [
        ("pv", {"metadata": {"resourceVersion": "7"}, "spec": {"claimRef": REFERENCE}}),
        ("pv", {"status": {"phase": "Bound"}}),
        ("data", {"metadata": {"annotations": BOUND_MARKS}, "spec": {"volumeName": "pv"}}),
        ("data", {"status": BOUND}),
    ]
    bound_volume = volume(claimRef=REFERENCE, phase="Bound")
    states = [
        (claim(), volume()),
        (claim(), volume(claimRef=REFERENCE)),
        (claim(), bound_volume),
        (marked(claim(volumeName="pv")), bound_volume),
        (marked(claim(volumeName="pv", status=BOUND)), bound_volume),
    ]
    for done, (subject, stored) in enumerate(states):
        assert (
            patches(plan_claim(subject, [volume("larger", "3Gi"), stored], [], None))
            == steps[done:]
        )


def test_a_claim_that_names_a_volume_waits_until_it_exists_and_is_free() -> None:
    named, taken = claim(volumeName="pv"), volume(claimRef=claim_ref(obj("other")))
    assert plan_claim(named, [volume("another")], [], None) == Plan()
    assert plan_claim(named, [taken], [], None) == Plan()
    assert patches(plan_claim(named, [volume()], [], None))[-1] == ("data", {"status": BOUND})
    assert (
        plan_claim(obj("data", spec=named["spec"], deleting=True), [volume()], [], None) == Plan()
    )


def test_a_claim_does_not_bind_a_named_volume_that_does_not_fit() -> None:
    for spec, why in (
        ({"resources": {"requests": {"storage": "3Gi"}}}, "requested PV is too small"),
        ({"storageClassName": "slow"}, "storageClassName does not match"),
        ({"volumeMode": "Block"}, "incompatible volumeMode"),
        ({"accessModes": ["ReadWriteMany"]}, "incompatible accessMode"),
    ):
        named = claim(volumeName="pv", **spec)
        plan = plan_claim(named, [volume()], [], None)
        assert not writes(plan)
        text = f'Cannot bind to requested volume "pv": {why}'
        assert [each[1:] for each in events(plan)] == [("VolumeMismatch", text)]
        # A reserved volume, or a claim that is or was bound, is not checked.
        for subject, stored in (
            (named, volume(claimRef=REFERENCE | {"uid": ""})),
            (claim(volumeName="pv", status=BOUND, **spec), volume()),
            (marked(claim(volumeName="pv", **spec)), volume()),
        ):
            plan = plan_claim(subject, [stored], [], None)
            assert ("pv", {"status": {"phase": "Bound"}}) in patches(plan)


def test_a_named_volume_fits_by_the_default_class_or_the_annotation() -> None:
    classes = [obj("fast", annotations={IS_DEFAULT: "true"})]
    plan = plan_claim(claim(volumeName="pv", storageClassName=None), [volume()], classes, None)
    assert patches(plan) == [("data", {"spec": {"storageClassName": "fast"}})]
    named = claim(volumeName="pv", storageClassName=None, selector={"matchLabels": {"a": "b"}})
    named["metadata"]["annotations"] = {"volume.beta.kubernetes.io/storage-class": "fast"}
    assert patches(plan_claim(named, [volume()], [], None))[-1] == ("data", {"status": BOUND})


def test_a_claim_without_a_class_gets_the_newest_default() -> None:
    default = {IS_DEFAULT: "true"}
    classes = [
        obj("old", annotations=default, created=-3),
        obj("new", annotations=default, created=-2),
        obj("plain", created=-1),
    ]
    plan = plan_claim(claim(storageClassName=None), [], classes, None)
    assert patches(plan) == [("data", {"spec": {"storageClassName": "new"}})]


def test_late_binding_waits_for_a_node_unless_a_volume_is_reserved() -> None:
    def outcome(node: Object | None, *volumes: Object) -> str:
        classes = [obj("slow"), storage_class(volumeBindingMode="WaitForFirstConsumer")]
        first = plan_claim(claim(), volumes, classes, node).actions[0]
        return getattr(first, "reason", "") or first.name

    elsewhere = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["host-2"]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [elsewhere]}]}}
    assert outcome(None, volume()) == "WaitForFirstConsumer"
    assert outcome(None, volume("a", "1Gi"), volume("reserved", claimRef=REFERENCE)) == "reserved"
    far, small = volume("far", "1Gi", nodeAffinity=affinity), volume("small", "1Mi")
    assert outcome(NODE, far, small, volume()) == "pv"
    assert outcome(NODE, far, small) == "Provisioning"


def test_the_class_decides_who_provisions_a_missing_volume() -> None:
    def reasons(*classes: Object, **spec: Any) -> list[str]:
        return [each[1] for each in events(plan_claim(claim(**spec), [], classes, None))]

    assert reasons() == reasons(storage_class()) == ["ProvisioningFailed"]
    assert reasons(storageClassName="") == ["FailedBinding"]
    assert reasons(storage_class("csi.example")) == ["ExternalProvisioning"]
    assert reasons(storage_class(NO_PROVISIONER)) == []


def test_a_provisioned_volume_has_the_settings_of_its_claim_class_and_node() -> None:
    def settings(subject: Object, class_: Object, node: Object) -> tuple[Any, ...]:
        [create] = writes(plan_claim(subject, [], [class_], node))
        assert create.unless_exists
        spec = create.obj["spec"]
        [term] = spec["nodeAffinity"]["required"]["nodeSelectorTerms"]
        fields = ("accessModes", "volumeMode", "persistentVolumeReclaimPolicy")
        return *(spec[field] for field in fields), term["matchExpressions"][0]["values"]

    assert settings(claim(), storage_class(), obj("n1")) == ([], "Filesystem", "Delete", ["n1"])
    block = claim(accessModes=["ReadWriteOnce"], volumeMode="Block")
    retained = settings(block, storage_class(reclaimPolicy="Retain"), NODE)
    assert retained == (["ReadWriteOnce"], "Block", "Retain", ["host-1"])


def test_a_volume_is_available_until_claimed_and_released_when_its_claim_is_gone() -> None:
    assert patches(plan_volume(volume(), None)) == [("pv", {"status": {"phase": "Available"}})]
    assert plan_volume(volume(phase="Available"), None) == Plan()
    assert plan_volume(obj("pv", deleting=True), None) == Plan()
    bound = volume(claimRef=REFERENCE, phase="Bound")
    assert plan_volume(bound, claim()) == Plan()
    successor = obj("data", uid="another")
    assert patches(plan_volume(bound, successor)) == [("pv", {"status": {"phase": "Released"}})]
    deletion = Delete(PERSISTENTVOLUMES, "", "pv", "uid-pv")
    for policy, actions in (("Delete", (deletion,)), ("Retain", ())):
        released = volume(
            claimRef=REFERENCE, phase="Released", persistentVolumeReclaimPolicy=policy
        )
        assert plan_volume(released, None) == Plan(actions)


def test_a_protecting_finalizer_stays_until_the_object_is_deleted_and_unused() -> None:
    def written(*finalizers: str, deleting: bool, is_used: bool = False) -> list[list[str]]:
        subject = obj(finalizers=list(finalizers), deleting=deleting)
        plan = plan_protection(subject, PERSISTENTVOLUMES, "guard", is_used=is_used)
        return [body["metadata"]["finalizers"] for _, body in patches(plan)]

    assert written("other", deleting=False) == [["other", "guard"]]
    assert written("guard", "other", deleting=True) == [["other"]]
    assert written("guard", deleting=False) == written("other", deleting=True) == []
    assert written("guard", deleting=True, is_used=True) == []
    assert plan_protection(None, PERSISTENTVOLUMES, "guard", is_used=False) == Plan()


def test_only_ephemeral_volumes_of_a_live_pod_get_claims() -> None:
    template = {"metadata": {"labels": {"a": "1"}, "annotations": {}}, "spec": {"b": 2}}
    volumes = [
        {"name": "named", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "scratch", "ephemeral": {"volumeClaimTemplate": template}},
    ]
    [create] = plan_claims(obj(spec={"volumes": volumes}), {}.get).actions
    del create.obj["metadata"]["ownerReferences"]
    metadata = {"name": "web-scratch", "namespace": "shop", "labels": {"a": "1"}}
    assert (create.obj["metadata"], create.obj["spec"]) == (metadata, {"b": 2})
    assert create.unless_exists
    assert plan_claims(obj(spec={"volumes": volumes}, deleting=True), {}.get) == Plan()
    assert plan_claims(None, {}.get) == Plan()
