"""A server's kinds, by aggregated and by legacy discovery."""

from __future__ import annotations

import json
from typing import Any

import pytest

from podwire.emulator.kube.client.discovery import AGGREGATED, Discovered, ServedResource, discover
from podwire.emulator.kube.client.resource import Resource
from podwire.emulator.kube.client.rest import RawResponse

PODS = ServedResource(Resource("", "v1", "pods", "Pod", True), frozenset(("get", "list")))
JOBS = ServedResource(Resource("batch", "v1", "jobs", "Job", True), frozenset(("list",)))
PLAIN = {
    "/api": {"kind": "APIVersions", "versions": ["v1"]},
    "/api/v1": {
        "resources": [
            {"name": "pods", "kind": "Pod", "namespaced": True, "verbs": ["get", "list"]},
            {"name": "pods/log", "kind": "Pod", "namespaced": True, "verbs": ["get"]},
        ]
    },
    "/apis": {
        "groups": [
            {"name": "batch", "preferredVersion": {"version": "v1"}},
            {"name": "metrics.example", "preferredVersion": {"version": "v1"}},
        ]
    },
    "/apis/batch/v1": {
        "resources": [{"name": "jobs", "kind": "Job", "namespaced": True, "verbs": ["list"]}]
    },
}


def version(*resources: tuple[str, str, list[str]], **fields: str) -> dict[str, Any]:
    rows = [
        {"resource": name, "responseKind": {"kind": kind}, "scope": "Namespaced", "verbs": verbs}
        for name, kind, verbs in resources
    ]
    return {"version": "v1", "resources": rows, **fields}


TOGETHER = {
    "/api": {
        "kind": "APIGroupDiscoveryList",
        "items": [{"metadata": {}, "versions": [version(("pods", "Pod", ["get", "list"]))]}],
    },
    "/apis": {
        "kind": "APIGroupDiscoveryList",
        "items": [
            {
                "metadata": {"name": "batch"},
                "versions": [version(("jobs", "Job", ["list"])), {"version": "v1beta1"}],
            },
            {"metadata": {"name": "metrics.example"}, "versions": [version(freshness="Stale")]},
        ],
    },
}


class Server:
    """A fake client of a server; a group without a document does not respond."""

    def __init__(self, documents: dict[str, Any]) -> None:
        self.documents = documents
        self.asked: list[str] = []

    async def raw(self, method: str, path: str, *, headers: dict[str, str]) -> RawResponse:
        assert method == "GET"
        assert path in ("/api", "/apis") or AGGREGATED not in headers["Accept"]
        self.asked.append(path)
        found = self.documents.get(path)
        return RawResponse(503 if found is None else 200, {}, json.dumps(found).encode())


@pytest.mark.parametrize(("documents", "requests"), [(TOGETHER, 2), (PLAIN, 5)])
async def test_aggregated_and_legacy_discovery_give_the_same_result(
    documents: dict[str, Any], requests: int
) -> None:
    server: Any = Server(documents)
    assert await discover(server) == Discovered([PODS, JOBS], frozenset({"metrics.example"}))
    assert len(server.asked) == requests
