"""What a starting API server does with the default roles and the permissive binding."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.apiserver.rbac.core import permissive
from podwire.agents.apiserver.rbac.core.defaults import default_objects
from podwire.agents.controllers.clusterroleaggregation.core import plan_rules
from tests.support.apiserver.api_servers import MemoryStore, api_server

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster

BINDING = f"/registry/clusterrolebindings/{permissive.NAME}".encode()
ADMIN = b"/registry/clusterroles/cluster-admin"


async def is_permissive(folder: Path, store: MemoryStore, rbac: bool | None) -> bool:
    async with api_server(folder, store, rbac=rbac):
        assert ADMIN in store.data
        return BINDING in store.data


async def stored_without_rbac() -> MemoryStore:
    store = MemoryStore()
    namespace = {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": "default"}}
    await store.create(b"/registry/namespaces/default", json.dumps(namespace).encode())
    return store


@pytest.mark.slow
async def test_the_binding_follows_the_setting_across_restarts(tmp_path: Path) -> None:
    store = MemoryStore()
    for rbac in (None, False, False, True, False, None):
        assert await is_permissive(tmp_path, store, rbac) == (rbac is False)


@pytest.mark.slow
async def test_an_old_cluster_is_permissive_until_rbac_is_set(
    tmp_path: Path,
) -> None:
    store = await stored_without_rbac()
    for rbac, expected in ((None, True), (None, True), (True, False), (None, False)):
        assert await is_permissive(tmp_path, store, rbac) == expected


@pytest.mark.slow
async def test_deleting_all_roles_and_bindings_opens_nothing(tmp_path: Path) -> None:
    store = await stored_without_rbac()
    assert await is_permissive(tmp_path, store, None)
    for key, stored in [*store.data.items()]:
        if b"role" in key.split(b"/")[2]:
            await store.remove(key, stored.revision)
    assert not await is_permissive(tmp_path, store, None)


@pytest.mark.slow
async def test_a_default_binding_to_another_role_is_replaced(tmp_path: Path) -> None:
    store, key = MemoryStore(), b"/registry/clusterrolebindings/cluster-admin"
    default = next(each for each in default_objects() if "roleRef" in each)
    changed = {**default, "roleRef": {**default["roleRef"], "name": "view"}}
    changed["metadata"] = {"name": "cluster-admin", "uid": "1"}
    await store.create(key, json.dumps(changed).encode())
    async with api_server(tmp_path, store, rbac=True):
        assert json.loads(store.data[key].value)["roleRef"]["name"] == "cluster-admin"


def test_the_aggregated_roles_need_no_write_of_their_controller() -> None:
    roles = [each for each in default_objects() if each["kind"] == "ClusterRole"]
    aggregated = [each for each in roles if "aggregationRule" in each]
    assert len(aggregated) == 3
    for role in aggregated:
        assert role["rules"]
        assert plan_rules(role, roles) == plan_rules(None, roles)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_the_defaults_are_what_the_write_pipeline_would_store(
    podwire_cluster: Cluster,
) -> None:
    def content(obj: dict[str, Any]) -> dict[str, Any]:
        return {key: value for key, value in obj.items() if key != "metadata"}

    api = podwire_cluster._api
    for default in default_objects():
        copy = {**default, "metadata": {**default["metadata"], "name": "copy"}}
        path = (await api.kind(default["kind"])).resource.path(
            copy["metadata"].get("namespace", "")
        )
        body, headers = json.dumps(copy).encode(), {"Content-Type": "application/json"}
        reply = await api.client.raw(
            "POST", path, params={"dryRun": "All"}, body=body, headers=headers
        )
        assert content(json.loads(reply.body)) == content(default)
