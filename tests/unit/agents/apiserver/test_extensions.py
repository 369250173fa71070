"""The decisions of the extensions for the real API server; tests/upstream runs them with one."""

from __future__ import annotations

import asyncio
import logging
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.agents.apiserver.aggregation.core import identity
from podwire.agents.apiserver.aggregation.core.groups import MANAGED, served_here
from podwire.agents.apiserver.config import UserInfo, ValidationResult
from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.storage.cache import Cache
from podwire.agents.apiserver.upstream.extensions.aggregated import target_of
from podwire.agents.apiserver.upstream.extensions.copies import Copies
from podwire.agents.apiserver.upstream.extensions.core import api_services, ownership, webhooks
from podwire.agents.apiserver.upstream.extensions.core.definitions import APPROVAL, storable
from podwire.agents.apiserver.upstream.extensions.root_store import RootStore
from podwire.agents.apiserver.upstream.extensions.webhook import Webhook
from podwire.agents.controllers.notemulated import core as not_emulated
from podwire.agents.controllers.notemulated import scope
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.routes import Route
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client.addon_kinds import BUILT_IN_LABEL
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import ObjectList
from podwire.emulator.kube.cluster_policy.definitions import DEFINITIONS as POLICY_DEFINITIONS
from podwire.emulator.kube.fields.gaps import find_gaps
from podwire.emulator.kube.fields.table import TABLE
from tests.support.apiserver.api_servers import MemoryStore

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

LOG = logging.getLogger("test")


@pytest.mark.parametrize(
    ("path", "target"),
    [
        ("/apis/g/v1", Route("get", "g", "v1", "")),
        ("/apis/g/v1/namespaces/n/sets/a", Route("get", "g", "v1", "sets", "n", "a")),
        ("/apis/g/v1/namespaces//sets", None),
        ("/apis/g", None),
        ("/api/v1/secrets", None),
    ],
)
def test_a_path_names_its_target(path: str, target: Route | None) -> None:
    assert target_of(Request.in_memory("GET", path)) == target


def test_a_user_is_read_from_the_headers_that_a_front_proxy_writes() -> None:
    user = UserInfo("ann", ("a", "b"), extra=(("example.com/scope", ("x", "y")),))
    assert identity.user_of([("Accept", "*/*"), *identity.user_headers(user)]) == user
    assert identity.user_of([(identity.GROUP, "system:masters")]) is None


@pytest.mark.parametrize(
    ("found", "wanted", "is_contained"),
    [
        ({"a": 1, "defaulted": 2}, {"a": 1}, True),
        ({"a": 2}, {"a": 1}, False),
        ({}, {"labels": {"a": None}}, True),
        ({"labels": {"a": "x"}}, {"labels": {"a": None}}, False),
        ([{"a": 1, "defaulted": 2}], [{"a": 1}], True),
        ([1, 2], [1], False),
        ([1], [2], False),
        (None, [1], False),
    ],
)
def test_an_object_is_as_wanted_despite_defaults(
    found: Any, wanted: Any, is_contained: bool
) -> None:
    assert ownership.contains(found, wanted) is is_contained


def test_an_api_service_changes_with_what_discovery_reports() -> None:
    served, other = served_here("example.com", "v1"), POD._replace(plural="sets")
    first = api_services.api_service(served, [POD, other])
    assert api_services.api_service(served, [other, POD]) == first
    for changed in ([POD], [POD, other._replace(short_names=("s",))]):
        assert api_services.api_service(served, changed) != first


def test_a_new_api_service_is_not_the_api_servers() -> None:
    wanted = api_services.api_service(served_here("example.com", "v1"))
    created = ownership.without_nulls(ownership.labelled(wanted))
    assert created["metadata"] == {"name": "v1.example.com", "labels": {BUILT_IN_LABEL: "true"}}
    assert (created["spec"]["group"], created["spec"]["version"]) == ("example.com", "v1")
    assert ownership.contains(created, wanted)
    created["metadata"]["labels"][MANAGED] = "true"
    assert not ownership.contains(created, wanted)


def test_labelling_keeps_other_labels() -> None:
    labels = ownership.labelled({"metadata": {"labels": {"a": "b"}}})["metadata"]["labels"]
    assert labels == {"a": "b", BUILT_IN_LABEL: "true"}


def test_the_spec_is_released_once_and_other_managers_stay() -> None:
    theirs = {"manager": "helm", "fieldsV1": {"f:spec": {}}}
    ours = {"manager": ownership.MANAGER, "fieldsV1": {"f:spec": {}}}
    stored = {"apiVersion": "v1", "metadata": {"managedFields": [ours, theirs]}}
    patch = ownership.release_patch(stored)
    assert patch is not None
    kept, own = patch["metadata"]["managedFields"]
    assert (kept, list(own["fieldsV1"])) == (theirs, ["f:metadata"])
    assert ownership.release_patch(stored | patch) is None


@pytest.mark.parametrize(
    ("group", "is_protected"),
    [("k8s.io", True), ("a.k8s.io", True), ("a.kubernetes.io", True), ("x-k8s.io", False)],
)
def test_definitions_in_the_projects_groups_state_their_approval(
    group: str, is_protected: bool
) -> None:
    stored = storable({"metadata": {"name": "a"}, "spec": {"group": group}, "status": {}})
    assert (APPROVAL in stored["metadata"].get("annotations", {})) is is_protected
    assert "status" not in stored


def test_the_policies_definitions_use_no_function_that_kubernetes_1_30_lacks() -> None:
    assert "isCIDR" not in str(POLICY_DEFINITIONS)


def _hooks(validated: list[str], stored: list[str]) -> dict[str, Any]:
    found = webhooks.configuration(
        "https://host:1",
        "pem",
        validated_groups=validated,
        stored_groups=stored,
        warned=webhooks.Warned({"": ["pods"]}),
    )
    return {hook["name"]: hook for hook in found["webhooks"]}


def test_each_group_has_one_webhook_and_only_warnings_may_fail() -> None:
    hooks = _hooks(["plain", "stored"], ["stored"])
    groups = {name: [x["apiGroups"] for x in hook["rules"]] for name, hook in hooks.items()}
    assert groups["validation.podwire.dev"] == [["plain"]]
    assert groups["storage.podwire.dev"] == [["stored"]]
    assert groups["bgppeersvalidationwebhook.metallb.io"] == [["metallb.io"]]
    optional = [name for name, hook in hooks.items() if hook["failurePolicy"] == "Ignore"]
    assert optional == ["not-emulated.podwire.dev"]
    assert hooks.keys() - _hooks([], []).keys() == {"validation.podwire.dev", "storage.podwire.dev"}


def test_every_kind_that_may_draw_a_warning_reaches_the_webhook() -> None:
    kinds = {kind for _, kind in TABLE} | {*not_emulated._OF_OTHERS, *not_emulated._POD_TEMPLATES}
    for resource in load_kinds():
        if resource.kind in kinds:
            assert resource.plural in scope.RESOURCES[resource.group]
    assert {group for group, _ in TABLE} <= scope.RESOURCES.keys()


def _webhook(**config: Any) -> Webhook:
    copies = Copies(cast("RestClient", _Pods("a/other")), Cache(MemoryStore(), LOG))
    return Webhook(
        cast("Any", SimpleNamespace(**config)), cast("Any", None), copies, cast("Any", None)
    )


async def test_what_only_the_built_in_control_plane_ignores_draws_no_warning() -> None:
    spec = {
        "updateStrategy": {"rollingUpdate": {"maxUnavailable": 2}},
        "template": {"spec": {"hostPID": True}},
    }
    assert len(find_gaps("apps", "StatefulSet", {"spec": spec})) == 2
    warn = _webhook(not_emulated=lambda kind, obj: (kind,)).checks[webhooks.WARNINGS_PATH]
    found = await warn({"kind": {"group": "apps", "kind": "StatefulSet"}, "object": {"spec": spec}})
    assert [text.split()[0] for text in found] == ["StatefulSet", "spec.template.spec.hostPID"]


@pytest.mark.parametrize(
    ("operation", "name", "warns"),
    [("CREATE", "other", True), ("UPDATE", "other", False), ("CREATE", "deleted", False)],
)
async def test_creating_a_supplied_daemon_set_draws_a_warning(
    operation: str, name: str, warns: bool
) -> None:
    obj = {"kind": "DaemonSet", "metadata": {"namespace": "a", "name": name}}
    webhook = _webhook(not_emulated=lambda kind, obj: (), supplied=[obj])
    kind = {"group": "apps", "kind": "DaemonSet"}
    request = {"kind": kind, "operation": operation, "object": obj}
    found = await webhook.checks[webhooks.WARNINGS_PATH](request)
    assert ["--no-install-network" in each for each in found] == [True] * warns


async def test_any_networks_admission_gets_the_other_objects_and_decides() -> None:
    def admission(new: Any, old: Any, others: Any) -> ValidationResult:
        errors = (("spec.size", 0, "must be positive"),) if old else ()
        names = tuple(each["metadata"]["name"] for each in others)
        return ValidationResult((("spec", "typo"),), errors, names)

    check = _webhook(admissions={"example.com": admission}).checks[webhooks.GROUPS_PATH]
    request = {
        "kind": {"kind": "Set"},
        "resource": {"group": "example.com", "version": "v1", "resource": "sets"},
        "object": {"metadata": {"name": "new"}},
    }
    assert await check(request) == ('unknown field "spec.typo"', "other")
    with pytest.raises(StatusError, match=r'strict decoding error: unknown field "spec\.typo"'):
        await check(request | {"options": {"fieldValidation": "Strict"}})
    with pytest.raises(StatusError, match=r'Set\.example\.com "new" is invalid: spec\.size'):
        await check(request | {"oldObject": request["object"]})


@pytest.mark.parametrize(("groups", "matches"), [(["a"], True), (["*"], True), (["b"], False)])
def test_a_configuration_may_match_by_its_groups(groups: list[str], matches: bool) -> None:
    configuration = {"webhooks": [{"rules": [{"apiGroups": ["c"]}, {"apiGroups": groups}]}]}
    assert webhooks.may_match(configuration, "a") is matches


def test_only_the_webhooks_of_an_installed_metallb_are_disabled() -> None:
    condition = {"name": "theirs", "expression": "true"}
    metallbs = {"name": "communityvalidationwebhook.metallb.io", "matchConditions": [condition]}
    installed = {"metadata": {"name": "metallb"}, "webhooks": [metallbs, {"name": "other.io"}]}
    changed = webhooks.without_metallbs(installed)
    assert changed is not None
    first, second = changed["webhooks"]
    assert [each["expression"] for each in first["matchConditions"]] == ["true", "false"]
    assert second == {"name": "other.io"}
    assert webhooks.without_metallbs(changed) is None
    own = installed | {"metadata": {"name": webhooks.CONFIGURATION}}
    assert webhooks.without_metallbs(own) is None


async def test_the_real_api_servers_keys_are_neither_read_nor_written() -> None:
    etcd = MemoryStore()
    await etcd.create(b"/registry/pods/default/old", b"protobuf")
    await etcd.create(b"/a/pools/old", b"{}")
    store = RootStore(etcd, ["/z/", "/a/"])
    cache = Cache(store, LOG, ("/a/", "/z/"))
    following = asyncio.create_task(cache.run())
    try:
        await cache.loaded.wait()
        await etcd.create(b"/registry/pods/default/new", b"protobuf")
        await cache.reach((await store.create(b"/z/sets/new", b"{}")).revision)
    finally:
        following.cancel()
        cache.close_watches()
    found = {each: cache.bucket(each).order() for each in ("pods", "/a/pools", "/z/sets")}
    assert found == {"pods": [], "/a/pools": ["old"], "/z/sets": ["new"]}
    with pytest.raises(StatusError, match="belongs to kube-apiserver"):
        await store.remove(b"/registry/pods/default/old", 2)


class _Pods:
    """A client of an API server with these pods."""

    def __init__(self, *keys: str) -> None:
        self.keys = list(keys)
        self.failure: ApiError | None = None

    async def get(self, resource: Any, namespace: str, name: str) -> Any:
        for each in (await self.list(resource, namespace)).items:
            if each["metadata"]["name"] == name:
                return each
        raise ApiError(404, "NotFound", f"{name} not found")

    async def list(self, resource: Resource, namespace: str) -> ObjectList:
        if self.failure is not None:
            raise self.failure
        pods = []
        for key in self.keys:
            own, _, name = key.partition("/")
            if namespace in ("", own):
                pods.append({"metadata": {"namespace": own, "name": name, "resourceVersion": "1"}})
        return ObjectList(pods, "1")


async def test_copies_are_replaced_by_namespace_and_dropped_after_the_last_request() -> None:
    server, cache = _Pods("a/old", "b/other"), Cache(MemoryStore(), LOG)
    copies = Copies(cast("RestClient", server), cache)
    with copies.kept():
        await copies.fetch(POD)
        with copies.kept():
            server.keys = ["a/new"]
            await copies.fetch(POD, "a")
        assert cache.bucket("pods").order() == ["a/new", "b/other"]
        await cache._load()
        assert cache.bucket("pods").order() == ["a/new", "b/other"]
    assert cache.bucket("pods").order() == []

    server.failure = ApiError(404, "NotFound", "no such kind")
    assert await copies.read(POD) == []
    server.failure = ApiError(500, "InternalError", "etcd is down")
    with pytest.raises(StatusError, match="cannot read pods: etcd is down"):
        await copies.read(POD)
