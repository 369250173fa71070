"""Server-side apply: ownership, removal, conflicts, force."""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest

from podwire.agents.apiserver.definitions import shapes
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import copy_json, drop_nulls
from podwire.emulator.kube.apimachinery.patch import fieldset, lastapplied, managers, serverside
from podwire.emulator.kube.apimachinery.patch.serverside import Manager
from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType
from podwire.emulator.kube.apimachinery.schema.shapes import ROOT, schema_shapes
from podwire.emulator.kube.apimachinery.status import StatusError

NOW, LATER = "2030-01-01T00:00:00Z", "2030-01-02T00:00:00Z"
DEPLOYMENTS = Registry(load_kinds()).get("apps", "v1", "deployments")
ALICE = Manager("alice", "Apply", "apps/v1")
BOB = Manager("bob", "Apply", "apps/v1")
EDITOR = Manager("editor", "Update", "apps/v1")


def manifest(*containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    template = {"spec": {"containers": list(containers)}}
    kind = {"apiVersion": "apps/v1", "kind": "Deployment"}
    return {**kind, "metadata": {"name": "d"}, "spec": {"template": template, **spec}}


def apply(
    live: dict[str, Any] | None, wanted: dict[str, Any], who: Manager, *, force: bool = False
) -> dict[str, Any]:
    return serverside.apply(DEPLOYMENTS, live, wanted, who, NOW, shapes(), force=force)


def update(live: dict[str, Any], who: Manager, **spec: Any) -> dict[str, Any]:
    new = copy_json(live)
    new["spec"].update(spec)
    serverside.record_update(DEPLOYMENTS, live, new, who, NOW, shapes())
    found: dict[str, Any] = new
    return found


def owners(obj: dict[str, Any]) -> dict[str, list[str]]:
    return {
        f"{manager.name} {manager.subresource}".strip(): [
            fieldset.text(path) for path in fieldset.paths(entry["fieldsV1"])
        ]
        for manager, entry in managers.stored(obj).items()
    }


def containers(obj: dict[str, Any]) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = obj["spec"]["template"]["spec"]["containers"]
    return found


def test_what_a_manifest_drops_is_removed_and_what_it_never_named_stays() -> None:
    env = [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}]
    obj = apply(None, manifest({"name": "c", "image": "i", "env": env}, replicas=2), ALICE)
    containers(obj)[0]["imagePullPolicy"] = "Always"
    obj = apply(obj, manifest({"name": "c", "image": "j", "env": env[1:]}), ALICE)
    assert containers(obj) == [
        {"name": "c", "image": "j", "env": [env[1]], "imagePullPolicy": "Always"}
    ]
    assert "replicas" not in obj["spec"]


def test_a_second_apply_of_the_same_manifest_changes_nothing() -> None:
    wanted = manifest({"name": "c", "image": "i", "ports": [{"containerPort": 80}]})
    obj = apply(None, wanted, ALICE)
    assert apply(obj, wanted, ALICE) == obj


def test_changing_what_another_owns_is_a_conflict_unless_forced() -> None:
    obj = apply(None, manifest({"name": "c", "image": "i"}, replicas=1), ALICE)
    wanted = manifest({"name": "c"}, replicas=5)
    with pytest.raises(StatusError) as caught:
        apply(obj, wanted, BOB)
    assert (caught.value.code, caught.value.reason) == (409, "Conflict")
    assert caught.value.message == (
        'Apply failed with 1 conflict: conflict with "alice": .spec.replicas'
    )
    assert caught.value.details == {
        "causes": [
            {
                "reason": "FieldManagerConflict",
                "message": 'conflict with "alice"',
                "field": ".spec.replicas",
            }
        ]
    }
    obj = apply(obj, wanted, BOB, force=True)
    assert obj["spec"]["replicas"] == 5
    obj = apply(obj, manifest({"name": "c", "image": "i"}), ALICE)
    assert obj["spec"]["replicas"] == 5


def test_shared_fields_stay_until_the_last_owner_leaves() -> None:
    both = manifest({"name": "c", "image": "i"}, replicas=1)
    obj = apply(apply(None, both, ALICE), both, BOB)
    without = manifest({"name": "c", "image": "i"})
    obj = apply(obj, without, ALICE)
    assert obj["spec"]["replicas"] == 1
    assert "replicas" not in apply(obj, without, BOB)["spec"]


def test_an_update_takes_ownership_and_then_conflicts_name_its_api_version() -> None:
    obj = apply(None, manifest({"name": "c", "image": "i"}, replicas=1), ALICE)
    obj = update(obj, EDITOR, replicas=3)
    assert owners(obj)["editor"] == [".spec.replicas"]
    assert ".spec.replicas" not in owners(obj)["alice"]
    with pytest.raises(
        StatusError, match=r'conflict with "editor" using apps/v1: \.spec\.replicas'
    ):
        apply(obj, manifest({"name": "c", "image": "i"}, replicas=1), ALICE)


def test_several_conflicts_are_listed_by_manager() -> None:
    obj = apply(None, manifest({"name": "c", "image": "i"}, replicas=1), ALICE)
    with pytest.raises(StatusError) as caught:
        apply(obj, manifest({"name": "c", "image": "j"}, replicas=2), BOB)
    assert caught.value.message == (
        'Apply failed with 2 conflicts: conflicts with "alice":\n'
        '- .spec.replicas\n- .spec.template.spec.containers[name="c"].image'
    )


def test_a_key_that_an_item_omits_has_its_default() -> None:
    obj = apply(None, manifest({"name": "c", "ports": [{"containerPort": 80}]}), ALICE)
    encoded = obj["metadata"]["managedFields"][0]["fieldsV1"]
    item = encoded["f:spec"]["f:template"]["f:spec"]["f:containers"]['k:{"name":"c"}']
    assert item["f:ports"] == {
        'k:{"containerPort":80,"protocol":"TCP"}': {".": {}, "f:containerPort": {}}
    }


def test_managers_share_the_lists_of_custom_resources() -> None:
    parts = {
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["id"],
        "items": {
            "type": "object",
            "properties": {"id": {"type": "string"}, "size": {"type": "integer"}},
        },
    }
    spec = {"type": "object", "properties": {"parts": parts}}
    types = schema_shapes({"type": "object", "properties": {"spec": spec}}, shapes())
    widgets = ResourceType("example.com", "v1", "Widget", "widgets", schema=ROOT)

    def put(live: dict[str, Any] | None, who: Manager, *items: dict[str, Any]) -> dict[str, Any]:
        kind = {"apiVersion": "example.com/v1", "kind": "Widget"}
        wanted = {**kind, "metadata": {"name": "w"}, "spec": {"parts": list(items)}}
        return serverside.apply(widgets, live, wanted, who, NOW, types, force=False)

    obj = put(None, ALICE, {"id": "a", "size": 1})
    obj = put(obj, BOB, {"id": "b", "size": 1})
    assert [each["id"] for each in obj["spec"]["parts"]] == ["a", "b"]
    with pytest.raises(StatusError, match=r'conflict with "alice": \.spec\.parts\[id="a"\]\.size'):
        put(obj, BOB, {"id": "a", "size": 2})
    obj = put(obj, ALICE, {"id": "c"})
    assert [each["id"] for each in obj["spec"]["parts"]] == ["b", "c"]


def with_annotation(obj: dict[str, Any], applied: dict[str, Any]) -> dict[str, Any]:
    """An object that ``kubectl apply`` made from a manifest."""
    obj = copy.deepcopy(obj)
    applied = {"apiVersion": "apps/v1", "kind": "Deployment", **applied}
    obj["metadata"]["annotations"] = {lastapplied.ANNOTATION: json.dumps(applied)}
    return obj


def test_kubectl_goes_from_client_side_to_server_side_apply_without_conflicts() -> None:
    first = manifest({"name": "c", "image": "i"}, replicas=1)
    made = with_annotation(first, first)
    client = Manager("kubectl-client-side-apply", "Update", "apps/v1")
    serverside.record_update(DEPLOYMENTS, None, made, client, NOW, shapes())
    kubectl = Manager("kubectl", "Apply", "apps/v1")
    second = manifest({"name": "c", "image": "new"}, replicas=2)
    obj = apply(made, second, kubectl)
    assert obj["spec"]["replicas"] == 2
    note = json.loads(obj["metadata"]["annotations"][lastapplied.ANNOTATION])
    assert note["spec"]["replicas"] == 2
    # Other managers, and fields that another client has since changed, still conflict.
    with pytest.raises(StatusError, match="Apply failed with 2 conflicts"):
        apply(made, second, ALICE)
    scaled = update(made, EDITOR, replicas=7)
    with pytest.raises(StatusError, match=r"Apply failed with 1 conflict: .*\.spec\.replicas"):
        apply(scaled, second, kubectl)


def test_items_follow_the_manifest_and_those_of_others_keep_their_places() -> None:
    a, b, c, d = ({"name": name} for name in "abcd")
    obj = apply(apply(None, manifest(a, b), ALICE), manifest(b, c), BOB)
    assert containers(apply(obj, manifest(d, b, a), ALICE)) == [d, b, c, a]


def test_an_object_without_managers_conflicts_as_before_first_apply() -> None:
    stored = manifest({"name": "c", "image": "i"}, replicas=1)
    with pytest.raises(StatusError, match=r'"before-first-apply" using apps/v1: \.spec\.replicas'):
        apply(stored, manifest({"name": "c"}, replicas=2), ALICE)


def test_an_update_of_an_object_without_managers_owns_only_what_it_changes() -> None:
    obj = update(
        manifest(replicas=1, paused=True) | {"status": {"replicas": 1}}, EDITOR, replicas=2
    )
    assert owners(obj) == {
        "before-first-apply": [".spec.paused"],
        "before-first-apply status": [".status.replicas"],
        "editor": [".spec.replicas"],
    }


def test_the_oldest_of_more_than_ten_updaters_are_merged() -> None:
    old, obj = None, manifest()
    for second in range(12):
        obj["metadata"].setdefault("labels", {})[f"l{second}"] = ""
        who = EDITOR._replace(name=f"m{second}")
        serverside.record_update(DEPLOYMENTS, old, obj, who, f"T{second:02}", shapes())
        old = copy_json(obj)
    assert [*owners(obj)] == ["ancient-changes", *(f"m{second}" for second in range(3, 12))]
    labels = [f".metadata.labels{key}" for key in ("", ".l0", ".l1", ".l2")]
    assert owners(obj)["ancient-changes"] == labels


def test_an_apply_keeps_its_time_unless_the_defaulted_object_changes() -> None:
    def time_after(cpu: str) -> str:
        wanted = manifest({"name": "c", "resources": {"limits": {"cpu": cpu}}, "env": []})
        wanted["spec"]["strategy"] = {"type": None}
        obj = serverside.apply(DEPLOYMENTS, live, wanted, ALICE, LATER, shapes(), force=False)
        return str(obj["metadata"]["managedFields"][0]["time"])

    live = manifest({"name": "c", "resources": {"limits": {"cpu": "0.5"}}}, strategy={"type": None})
    live = drop_nulls(apply(None, live, ALICE))
    DEPLOYMENTS.strategy.set_defaults(live)
    assert [time_after(cpu) for cpu in ("0.5", "0.6")] == [NOW, LATER]


@pytest.mark.parametrize(
    ("wanted", "error"),
    [
        (manifest() | {"kind": None}, "invalid object type: apps/v1, Kind=$"),
        (manifest(replica=1), r"\.spec\.replica: field not declared in schema"),
        (manifest(replicas="1"), r"\.spec\.replicas: expected numeric"),
        (manifest(replicas=1.5), "cannot unmarshal number 1.5"),
        (
            manifest({"name": "c", "env": [{"name": "A"}, {"name": "A"}]}),
            r'\.env: duplicate entries for key \[name="A"\]',
        ),
    ],
)
def test_a_manifest_that_does_not_fit_is_refused(wanted: dict[str, Any], error: str) -> None:
    with pytest.raises(StatusError, match=error) as caught:
        apply(None, wanted, ALICE)
    assert caught.value.code == 400


def test_malformed_entries_that_earlier_releases_stored_do_no_harm() -> None:
    fields = {
        "f:spec": {"f:replicas": 5, "f:a": [1], "f:template": {"f:spec": {"f:containers": 1}}}
    }
    stored = manifest({"name": "c"}, replicas=1)
    stored["metadata"]["managedFields"] = [
        {},
        {"fieldsV1": 1},
        {"manager": "a", "fieldsV1": fields},
    ]
    assert owners(update(stored, EDITOR, replicas=2))["editor"] == [".spec.replicas"]
    with pytest.raises(StatusError, match=r'conflict with "a": \.spec\.replicas'):
        apply(stored, manifest({"name": "d"}, replicas=2), ALICE)


def test_an_apply_to_the_scale_without_a_count_changes_nothing() -> None:
    obj = apply(None, manifest({"name": "c"}, replicas=1), ALICE)
    empty = {key: value for key, value in manifest().items() if key != "spec"}
    assert apply(obj, empty, BOB._replace(subresource="scale")) == obj
