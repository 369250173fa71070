"""Writes to a custom resource whose stored definition has a rule that is not checked."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import aiohttp

from podwire.emulator.kube.apimachinery.cel import schemas
from tests.support.apiserver.api_servers import TOKEN, api_server

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WIDGETS = "/apis/a.test/v1/widgets"
STATUS = {"type": "object", "x-kubernetes-validations": [{"rule": "isSemver('1.2.3')"}]}
VERSION = {
    "name": "v1",
    "served": True,
    "storage": True,
    "subresources": {"status": {}},
    "schema": {"openAPIV3Schema": {"type": "object", "properties": {"status": STATUS}}},
}
DEFINITION = {
    "metadata": {"name": "widgets.a.test"},
    "spec": {
        "group": "a.test",
        "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [VERSION],
    },
}


async def test_a_write_to_the_status_draws_the_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Accept the definition as an earlier release did.
    monkeypatch.setattr(schemas, "problems", lambda *_, **__: [])
    headers = {"Authorization": f"Bearer {TOKEN}"}
    async with (
        api_server(tmp_path) as server,
        aiohttp.ClientSession(server.url, headers=headers) as session,
    ):

        async def send(method: str, path: str, body: Any) -> tuple[Any, list[str]]:
            async with session.request(method, path, json=body, ssl=False) as response:
                assert response.ok, await response.text()
                return await response.json(), response.headers.getall("Warning", [])

        await send("POST", DEFINITIONS, DEFINITION)
        widget = {"apiVersion": "a.test/v1", "kind": "Widget", "metadata": {"name": "a"}}
        created, _ = await send("POST", WIDGETS, widget)
        _, (warning,) = await send("PUT", f"{WIDGETS}/a/status", created | {"status": {}})
    assert "status.x-kubernetes-validations[0] is not checked" in warning
