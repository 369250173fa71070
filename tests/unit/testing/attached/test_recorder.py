"""What an attached run records about its requests to the API server."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.rest import RawResponse
from podwire.testing.attached.ledger import Ledger
from podwire.testing.attached.recorder import Recorder
from podwire.testing.attached.requests import Write, write_of

if TYPE_CHECKING:
    from pathlib import Path

PODS = "/api/v1/namespaces/lab/pods"
SETS = "/apis/apps/v1/namespaces/lab/replicasets"
POD = {"metadata": {"name": "web", "uid": "u"}, "spec": "old"}


@pytest.mark.parametrize(
    ("method", "path", "write"),
    [
        ("POST", PODS, ("create", PODS, "")),
        ("PATCH", f"{PODS}/status", ("update", PODS, "status")),
        ("PUT", f"{SETS}/web/scale", ("scale", SETS, "web")),
        ("DELETE", f"{PODS}/", ("delete", PODS, "")),
        ("POST", f"{PODS}/web/eviction", ("delete", PODS, "web")),
        ("DELETE", "/api/v1/namespaces/lab", ("delete", "/api/v1/namespaces", "lab")),
        ("PUT", "/api/v1/namespaces/lab/finalize", None),
        ("GET", f"{PODS}/web", None),
        ("POST", f"{PODS}/web/exec", None),
        ("DELETE", f"{PODS}/web/proxy/cart", None),
        ("POST", "/api/v1/namespaces/lab/events", None),
        ("POST", "/apis/authentication.k8s.io/v1/tokenreviews", None),
        ("POST", "/version", None),
    ],
)
def test_requests_are_classified(method: str, path: str, write: object) -> None:
    assert write_of(method, path, {}) == write
    assert write_of(method, path, {"dryRun": "All"}) is None


async def left_by_interrupted(write: Write, stored: object, directory: Path) -> list[Any]:
    """Return the entries on disk after a write whose response never arrives."""

    class Reader:
        async def raw(self, *_: object, **__: object) -> RawResponse:
            return RawResponse(200 if stored else 404, {}, json.dumps(stored).encode())

    async def send(extra: dict[str, str]) -> RawResponse:
        if "dryRun" not in extra:
            raise asyncio.CancelledError
        return RawResponse(200, {}, json.dumps(POD | {"spec": "new"}).encode())

    ledger = Ledger.begin(directory)
    with pytest.raises(asyncio.CancelledError):
        await Recorder(ledger, Reader()).record(write, {}, b"k8s\0", send)
    ledger.end()
    return [*Ledger.read_all(directory)[1][0].entries.values()]


async def test_a_creation_is_recorded_before_it_is_sent(tmp_path: Path) -> None:
    (entry,) = await left_by_interrupted(Write("create", PODS, ""), None, tmp_path)
    assert (entry.collection, entry.name) == (PODS, "web")


async def test_the_creation_of_an_existing_name_claims_nothing(tmp_path: Path) -> None:
    assert await left_by_interrupted(Write("create", PODS, ""), POD, tmp_path) == []


async def test_an_edit_is_recorded_before_it_is_sent(tmp_path: Path) -> None:
    (entry,) = await left_by_interrupted(Write("update", PODS, "web"), POD, tmp_path)
    assert entry.undone(POD | {"spec": "new"}) == POD
