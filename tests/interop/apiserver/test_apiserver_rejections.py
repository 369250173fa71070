"""Requests that the real API server rejects are rejected here too."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.agents.apiserver.config import MAX_LIST_SNAPSHOTS
from tests.support.apiserver.api_servers import TOKEN, RunningApiServer, api_server
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

CORE = "/api/v1/namespaces/default"
MERGE = {"Content-Type": "application/merge-patch+json"}


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[RunningApiServer]:
    async with api_server(tmp_path) as made:
        yield made


@pytest.fixture
async def session(world: RunningApiServer) -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(
        world.url,
        connector=aiohttp.TCPConnector(ssl=False),
        headers={"Authorization": f"Bearer {TOKEN}"},
    ) as made:
        yield made


async def ask(
    session: aiohttp.ClientSession, method: str, path: str, body: Any = None, **more: Any
) -> tuple[int, Any]:
    async with session.request(method, path, json=body, **more) as answer:
        return answer.status, json.loads(await answer.read())


@pytest.mark.parametrize(
    ("source", "field", "message"),
    [
        (
            {"configMap": {"name": "m", "items": [{"key": "a", "path": "../../etc/hosts"}]}},
            "configMap.items[0].path",
            "must not contain '..'",
        ),
        (
            {"secret": {"secretName": "m", "items": [{"key": "a", "path": "/etc/hosts"}]}},
            "secret.items[0].path",
            "must be a relative path",
        ),
        (
            {"projected": {"sources": [{"serviceAccountToken": {"path": "a/../../b"}}]}},
            "projected.sources[0].serviceAccountToken.path",
            "must not contain '..'",
        ),
        (
            {
                "downwardAPI": {
                    "items": [{"path": "..x", "fieldRef": {"fieldPath": "metadata.name"}}]
                }
            },
            "downwardAPI.items[0].path",
            "must not start with '..'",
        ),
        ({"hostPath": {"path": "/var/../etc"}}, "hostPath.path", "must not contain '..'"),
    ],
)
async def test_volume_paths_stay_inside_their_volume(
    session: aiohttp.ClientSession, source: dict[str, Any], field: str, message: str
) -> None:
    code, said = await ask(
        session, "POST", f"{CORE}/pods", pod("p", volumes=[{"name": "v", **source}])
    )
    assert code == 422, said
    causes = {cause["field"]: cause["message"] for cause in said["details"]["causes"]}
    assert message in causes[f"spec.volumes[0].{field}"]


async def test_config_map_keys_cannot_traverse_paths(session: aiohttp.ClientSession) -> None:
    for key in (".", "..", "..a"):
        body = {"metadata": {"name": "m"}, "data": {key: "x"}}
        code, said = await ask(session, "POST", f"{CORE}/configmaps", body)
        assert (code, said["reason"]) == (422, "Invalid"), key


async def test_a_secret_that_is_not_base64_is_rejected(session: aiohttp.ClientSession) -> None:
    body = {"metadata": {"name": "s"}, "data": {"a": "b"}}
    code, said = await ask(session, "POST", f"{CORE}/secrets", body)
    assert code == 400
    assert "illegal base64 data at input byte" in said["message"]


@pytest.mark.parametrize("amount", ["1e999999999", "1e-999999999", "9" * 5000])
async def test_an_absurd_quantity_is_handled_quickly(
    session: aiohttp.ClientSession, amount: str
) -> None:
    body = pod("p", cpu=amount)
    timeout = aiohttp.ClientTimeout(total=5)
    code, said = await ask(session, "POST", f"{CORE}/pods", body, timeout=timeout)
    assert code in (201, 400, 422), said


async def test_anonymous_requests_are_forbidden_with_the_user_name_in_the_error(
    world: RunningApiServer,
) -> None:
    """With --anonymous-auth, no credentials mean system:anonymous, and invalid ones get 401."""
    async with aiohttp.ClientSession(
        world.url, connector=aiohttp.TCPConnector(ssl=False)
    ) as stranger:
        for path, text in (
            ("/api", 'forbidden: User "system:anonymous" cannot get path "/api"'),
            ("/versions", 'forbidden: User "system:anonymous" cannot get path "/versions"'),
            (
                f"{CORE}/pods",
                'pods is forbidden: User "system:anonymous" cannot list resource "pods" in API '
                'group "" in the namespace "default"',
            ),
            (
                "/apis/apps/v1/deployments?watch=true",
                'deployments.apps is forbidden: User "system:anonymous" cannot watch resource '
                '"deployments" in API group "apps" at the cluster scope',
            ),
            (
                "/api/v1/nodes/n",
                'nodes "n" is forbidden: User "system:anonymous" cannot get resource "nodes" in '
                'API group "" at the cluster scope',
            ),
            (
                f"{CORE}/pods/p/log",
                'pods "p" is forbidden: User "system:anonymous" cannot get resource "pods/log" in '
                'API group "" in the namespace "default"',
            ),
        ):
            code, said = await ask(stranger, "GET", path)
            assert (code, said["reason"], said["message"]) == (403, "Forbidden", text)
        wrong = {"Authorization": "Bearer no"}
        assert (await ask(stranger, "GET", f"{CORE}/pods", headers=wrong))[0] == 401
        for path in ("/version", "/version/", "/healthz", "/readyz?verbose"):
            async with stranger.get(path) as answer:
                assert answer.status == 200


async def test_a_terminating_object_accepts_no_new_finalizers(
    session: aiohttp.ClientSession,
) -> None:
    path = f"{CORE}/configmaps"
    await ask(session, "POST", path, {"metadata": {"name": "m", "finalizers": ["a.example/b"]}})
    await ask(session, "DELETE", f"{path}/m")
    body = {"metadata": {"finalizers": ["a.example/b", "c.example/d"]}}
    code, said = await ask(session, "PATCH", f"{path}/m", body, headers=MERGE)
    assert code == 422
    assert "no new finalizers can be added if the object is being deleted" in said["message"]


async def test_an_update_names_its_own_namespace(session: aiohttp.ClientSession) -> None:
    path = f"{CORE}/configmaps"
    await ask(session, "POST", path, {"metadata": {"name": "m"}})
    moved = {"metadata": {"name": "m", "namespace": "kube-system"}}
    code, said = await ask(session, "PUT", f"{path}/m", moved)
    assert code == 400
    assert said["message"] == (
        "the namespace of the provided object does not match the namespace sent on the request"
    )


async def test_delete_options_of_the_query_are_checked_too(session: aiohttp.ClientSession) -> None:
    path = f"{CORE}/configmaps"
    await ask(session, "POST", path, {"metadata": {"name": "m"}})
    code, said = await ask(session, "DELETE", f"{path}/m?propagationPolicy=Sideways")
    assert (code, said["reason"]) == (422, "Invalid")
    assert (await ask(session, "GET", f"{path}/m"))[0] == 200


async def test_a_continue_token_outlasts_the_snapshots_of_other_lists(
    session: aiohttp.ClientSession,
) -> None:
    maps = f"{CORE}/configmaps"
    for name in "abc":
        await ask(session, "POST", maps, {"metadata": {"name": name}})
    _, page = await ask(session, "GET", f"{maps}?limit=1")
    token = page["metadata"]["continue"]
    await ask(session, "DELETE", f"{maps}/b")
    for number in range(MAX_LIST_SNAPSHOTS + 1):
        await ask(session, "POST", maps, {"metadata": {"name": f"later-{number}"}})
        await ask(session, "GET", f"{maps}?limit=1")
    _, rest = await ask(session, "GET", f"{maps}?continue={token}")
    assert [item["metadata"]["name"] for item in rest["items"]] == ["b", "c"]
    code, said = await ask(session, "GET", f"{maps}?continue={token[1:]}")
    assert (code, said["reason"]) == (400, "BadRequest")


async def test_unusual_json_is_handled_with_clear_messages(session: aiohttp.ClientSession) -> None:
    maps, headers = f"{CORE}/configmaps", {"Content-Type": "application/json"}
    twice = b'{"metadata":{"name":"m"},"data":{"a":"\\ud800","a":"\xc3\xa9\\udc00"}}'
    path = f"{maps}?fieldValidation=Strict"
    code, told = await ask(session, "POST", path, data=twice, headers=headers)
    assert (code, told["message"][-21:]) == (400, 'duplicate field "data.a"'[-21:])
    code, made = await ask(session, "POST", maps, data=twice, headers=headers)
    assert (code, made["data"]) == (201, {"a": "é\ufffd"})
    code, found = await ask(session, "GET", f"{maps}/m")
    assert (code, found) == (200, made)
    for depth in (600, 1010, 5000):
        deep = b'{"data":' * depth + b"1" + b"}" * depth
        code, told = await ask(session, "PATCH", f"{maps}/m", data=deep, headers=MERGE)
        # The result is invalid, unless the patch is too deep for this Python to apply.
        assert (code, told["reason"]) in ((422, "Invalid"), (400, "BadRequest")), told
    for number in (b"NaN", b"1e999"):
        code, told = await ask(
            session, "PATCH", f"{maps}/m", data=b'{"data":{"a":%b}}' % number, headers=MERGE
        )
        assert code == 400, told
        assert told["message"].startswith("error decoding patch: ")
