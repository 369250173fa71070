"""An API server with RBAC, called by real kubectls and by users of all kinds."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from tests.support.apiserver.api_servers import TOKEN, RunningApiServer, api_server

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

GROUP = "rbac.authorization.k8s.io"
REVIEWS = "/apis/authorization.k8s.io/v1"


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[RunningApiServer]:
    async with api_server(tmp_path, rbac=True) as made:
        yield made


async def ask(
    world: RunningApiServer, method: str, path: str, body: Any = None, **headers: str
) -> tuple[int, Any]:
    """One request, by default as an administrator; ``Impersonate_User`` and the like are others."""
    sent = {"Authorization": f"Bearer {TOKEN}"}
    sent |= {key.replace("_", "-"): value for key, value in headers.items()}
    connector = aiohttp.TCPConnector(ssl=False)
    async with (
        aiohttp.ClientSession(world.url, connector=connector) as session,
        session.request(method, path, json=body, headers=sent) as answer,
    ):
        return answer.status, json.loads(await answer.read())


async def test_kubectl_creates_bindings_checks_access_and_is_denied(
    world: RunningApiServer,
) -> None:
    await world.ok("create", "role", "reader", "--verb=get,list", "--resource=configmaps")
    await world.ok("create", "rolebinding", "jane", "--role=reader", "--user=jane")
    await world.ok("create", "configmap", "m")
    assert "configmap/m" in await world.ok("get", "configmaps", "-o", "name", "--as", "jane")
    assert (await world.ok("auth", "can-i", "get", "configmaps/m", "--as", "jane")) == "yes\n"
    denied = await world.kubectl("auth", "can-i", "delete", "configmaps", "--as", "jane")
    assert (denied.code, denied.out) == (1, "no\n")
    assert await world.fails("delete", "configmap", "m", "--as", "jane") == (
        'Error from server (Forbidden): configmaps "m" is forbidden: User "jane" cannot delete '
        'resource "configmaps" in API group "" in the namespace "default"\n'
    )
    listed = await world.ok("auth", "can-i", "--list", "--as", "jane")
    assert any(line.split() == ["configmaps", "[]", "[]", "[get", "list]"]
               for line in listed.splitlines())  # fmt: skip
    who = await world.ok("auth", "whoami", "-o", "json", "--as", "jane", "--as-group", "dev")
    info = json.loads(who)["status"]["userInfo"]
    assert info == {"username": "jane", "groups": ["dev", "system:authenticated"]}
    # The role becomes another one: a binding cannot.
    manifest = json.loads(await world.ok("get", "rolebinding", "jane", "-o", "json"))
    del manifest["metadata"]["resourceVersion"]
    manifest["roleRef"]["name"] = "writer"
    changed = json.dumps(manifest)
    assert "cannot change roleRef" in await world.fails("replace", "-f", "-", stdin=changed)
    # ... but `kubectl auth reconcile` recreates it.
    said = await world.ok("auth", "reconcile", "-f", "-", stdin=changed)
    assert "reconciled" in said
    error = await world.fails("get", "configmaps", "--as", "jane")
    assert f': RBAC: role.{GROUP} "writer" not found' in error


async def test_impersonation_without_permission_is_forbidden(world: RunningApiServer) -> None:
    code, token = await ask(
        world, "POST", "/api/v1/namespaces/default/serviceaccounts",
        {"metadata": {"name": "bot"}},
    )  # fmt: skip
    assert code == 201
    path = "/api/v1/namespaces/default/serviceaccounts/bot/token"
    _, token = await ask(world, "POST", path, {"spec": {}})
    bot = {"Authorization": f"Bearer {token['status']['token']}"}
    code, said = await ask(world, "GET", "/api/v1/nodes", **bot, Impersonate_User="jane")
    assert (code, said["message"]) == (
        403,
        'users "jane" is forbidden: User "system:serviceaccount:default:bot" cannot impersonate '
        'resource "users" in API group "" at the cluster scope',
    )
    body = {
        "metadata": {"name": "b"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": "bot", "namespace": "default"}],
    }
    assert (await ask(world, "POST", f"/apis/{GROUP}/v1/clusterrolebindings", body))[0] == 201
    # The grant applies immediately.
    assert (await ask(world, "GET", "/api/v1/nodes", **bot, Impersonate_User="jane"))[0] == 403
    assert (await ask(world, "GET", "/api/v1/nodes", **bot))[0] == 200


async def test_access_and_token_reviews_give_correct_results_for_other_users(
    world: RunningApiServer,
) -> None:
    await world.ok("create", "clusterrolebinding", "v", "--clusterrole=system:node", "--group=dev")
    asked = {"verb": "list", "resource": "pods", "namespace": "default"}
    spec: dict[str, Any] = {"user": "ann", "groups": ["dev"], "resourceAttributes": asked}
    code, said = await ask(world, "POST", f"{REVIEWS}/subjectaccessreviews", {"spec": spec})
    assert (code, said["status"]) == (
        201,
        {
            "allowed": True,
            "reason": 'RBAC: allowed by ClusterRoleBinding "v" of ClusterRole "system:node" to '
            'Group "dev"',
        },
    )
    local = f"{REVIEWS}/namespaces/default/localsubjectaccessreviews"
    metadata = {"namespace": "default"}
    spec["groups"] = []
    _, said = await ask(world, "POST", local, {"metadata": metadata, "spec": spec})
    assert said["status"] == {"allowed": False}
    asked["namespace"] = "other"
    code, said = await ask(world, "POST", local, {"metadata": metadata, "spec": spec})
    assert code == 422
    assert "must match metadata.namespace" in said["message"]
    code, said = await ask(world, "POST", f"{REVIEWS}/subjectaccessreviews", {"spec": {}})
    assert code == 422
    assert "at least one of user or group must be specified" in said["message"]
    review = "/apis/authentication.k8s.io/v1/tokenreviews"
    _, said = await ask(world, "POST", review, {"spec": {"token": TOKEN}})
    assert said["status"]["user"]["username"] == "tester"
    assert said["status"]["authenticated"] is True
    _, said = await ask(world, "POST", review, {"spec": {"token": "no"}})
    assert "authenticated" not in said["status"]


async def test_a_namespace_editor_cannot_escalate_to_admin(world: RunningApiServer) -> None:
    verbs = "--verb=get,create,patch,update"
    await world.ok("create", "role", "boss", verbs, "--resource=roles,rolebindings,pods")
    await world.ok("create", "rolebinding", "boss", "--role=boss", "--user=eve")
    eve = ("--as", "eve")
    await world.ok("create", "role", "mine", "--verb=get", "--resource=pods", *eve)
    for command in (
        ("create", "role", "more", "--verb=get", "--resource=secrets", *eve),
        ("create", "rolebinding", "more", "--clusterrole=cluster-admin", "--user=eve", *eve),
        ("patch", "role", "mine", "--type=json", *eve, "-p",
         '[{"op": "add", "path": "/rules/0/resources/-", "value": "secrets"}]'),
    ):  # fmt: skip
        assert "is attempting to grant RBAC permissions not currently held" in (
            await world.fails(*command)
        )
    manifest = json.dumps(
        {
            "apiVersion": f"{GROUP}/v1",
            "kind": "Role",
            "metadata": {"name": "applied"},
            "rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}],
        }
    )
    for way in ([], ["--server-side"]):
        refused = await world.fails("apply", *way, "-f", "-", *eve, stdin=manifest)
        assert '{APIGroups:[""], Resources:["secrets"], Verbs:["get"]}' in refused


async def test_anonymous_users_can_read_what_is_public_or_granted(world: RunningApiServer) -> None:
    nobody = {"Authorization": ""}
    assert (await ask(world, "GET", "/version", **nobody))[0] == 200
    code, said = await ask(world, "GET", "/api", **nobody)
    text = 'forbidden: User "system:anonymous" cannot get path "/api"'
    assert (code, said["message"]) == (403, text)
    body = {
        "metadata": {"name": "open"},
        "roleRef": {"kind": "ClusterRole", "name": "system:discovery"},
        "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
    }
    await ask(world, "POST", f"/apis/{GROUP}/v1/clusterrolebindings", body)
    assert (await ask(world, "GET", "/api", **nobody))[0] == 200
