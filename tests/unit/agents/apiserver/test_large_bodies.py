"""Requests block the event loop only briefly, however large or costly they are."""

from __future__ import annotations

import asyncio
import gc
import io
import json
import ssl
import time
from typing import TYPE_CHECKING

import aiohttp
import pytest

from podwire.agents.apiserver.config import MAX_BODY_BYTES
from podwire.agents.apiserver.protocol.body import decode
from podwire.agents.apiserver.protocol.negotiate import JSON, YAML
from podwire.agents.apiserver.protocol.patching import MERGE, apply_patch
from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.strict import MAX_VALUES
from tests.support.apiserver.api_servers import TOKEN, api_server

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from podwire.emulator.kube.apimachinery.objects import Object

# The CPU time for which one request may block all others.
MAX_STRETCH_S = 0.05
TRIES = 3
ROOM = MAX_BODY_BYTES - 100


def config_map(fields: bytes) -> bytes:
    return b'{"metadata":{"generateName":"c-"},%b}' % fields


def many(value: bytes, count: int) -> bytes:
    """A list of the same value in a field that ConfigMaps do not have."""
    return config_map(b'"other":[%b]' % b",".join([value] * count))


BODIES = {
    "a long string": (JSON, config_map(b'"data":{"a":"%b"}' % (b"x" * ROOM)), 422),
    "escapes": (JSON, config_map(b'"data":{"a":"%b"}' % (b"\\u00e9" * (ROOM // 6))), 201),
    "many numbers": (JSON, many(b"1", ROOM // 2), 400),
    "many lists": (JSON, many(b"[]", ROOM // 3), 400),
    "as many numbers as may be": (JSON, many(b"1", MAX_VALUES - 10), 201),
    "as many lists as may be": (JSON, many(b"[]", MAX_VALUES // 2 - 10), 201),
    "many numbers in YAML": (YAML, b"other: [%b]" % b",".join([b"1"] * (ROOM // 2)), 400),
    "numbers in YAML": (YAML, b"{%b" % many(b"1", MAX_VALUES // 10)[1:], 201),
}


async def longest_stretch(stop: asyncio.Event) -> float:
    """Return the longest CPU time between two iterations of this task, until ``stop``."""
    longest, last = 0.0, time.process_time()
    while not stop.is_set():
        await asyncio.sleep(0)
        now = time.process_time()
        longest, last = max(longest, now - last), now
    return longest


# Each pair of 300 numbers.
COSTLY = "NUMBERS.all(a, NUMBERS.all(b, a + b > 0))"
FEW = many(b"1", 300)
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"


def definition(name: str, properties: Object) -> Object:
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    return {
        "metadata": {"name": f"{name}s.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": f"{name}s", "kind": name.title()},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


NUMBERS = {"type": "array", "items": {"type": "integer"}}
WIDGET = {
    "numbers": NUMBERS,
    # Can match in very many ways.
    "text": {"type": "string", "pattern": "[ab]*a[ab]{900}c"},
    "pairs": NUMBERS
    | {"maxItems": 300, "x-kubernetes-validations": [{"rule": COSTLY.replace("NUMBERS", "self")}]},
}
WIDGET_BODIES = {
    "numbers of a custom resource": (many(b"1", 8_000).replace(b"other", b"numbers"), 201),
    "a costly pattern": (config_map(b'"text":"%b"' % (b"ab" * 5_000)), 422),
    "a costly rule": (FEW.replace(b"other", b"pairs"), 201),
}


class Client:
    """Sends requests, and notes for how long each has held the loop."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session
        self.stretches: dict[str, float] = {}

    async def send(self, path: str, body: bytes | None, code: int, media: str = JSON) -> float:
        stop = asyncio.Event()
        watchdog = asyncio.create_task(longest_stretch(stop), name="watchdog")
        async with self._session.request(
            "GET" if body is None else "POST",
            path,
            data=None if body is None else io.BytesIO(body),
            headers={"Content-Type": media},
        ) as answer:
            assert answer.status == code, f"{path}: {(await answer.text())[:200]}"
        stop.set()
        return await watchdog

    async def make(self, path: str, obj: Object) -> float:
        return await self.send(path, json.dumps(obj).encode(), 201)

    async def time(self, name: str, path: str, body: bytes, code: int, media: str = JSON) -> None:
        """Other processes evict CPU caches, so the best of several tries counts."""
        for _ in range(TRIES):
            self.stretches[name] = await self.send(path, body, code, media)
            if self.stretches[name] < MAX_STRETCH_S:
                return


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[Client]:
    async with api_server(tmp_path) as world:
        connector = aiohttp.TCPConnector(ssl=ssl.create_default_context(cafile=world.pki.ca))
        async with aiohttp.ClientSession(
            world.url,
            connector=connector,
            headers={"Authorization": f"Bearer {TOKEN}"},
        ) as session:
            # The collector would look through all that other tests have left.
            gc.collect()
            gc.freeze()
            try:
                yield Client(session)
            finally:
                gc.unfreeze()


@pytest.mark.slow
@pytest.mark.serial
async def test_no_request_body_blocks_the_event_loop(client: Client) -> None:
    await client.make(DEFINITIONS, definition("widget", WIDGET))
    for name, (media, body, code) in BODIES.items():
        await client.time(name, CONFIG_MAPS, body, code, media)
    for name, (body, code) in WIDGET_BODIES.items():
        typed = b'{"apiVersion":"example.com/v1","kind":"Widget",%b' % body[1:]
        await client.time(name, WIDGETS, typed, code)
    assert max(client.stretches.values()) < MAX_STRETCH_S, client.stretches


@pytest.mark.slow
@pytest.mark.serial
async def test_no_admission_expression_blocks_the_event_loop(client: Client) -> None:
    costly = COSTLY.replace("NUMBERS", str([1] * 300))

    def rules(plural: str) -> list[Object]:
        about = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"]}
        return [about | {"resources": [plural]}]

    named = {"metadata": {"name": "costly"}}
    spec = {
        "matchConstraints": {"resourceRules": rules("configmaps")},
        "validations": [{"expression": f"!{costly}"}],
    }
    await client.make(f"{ADMISSION}/validatingadmissionpolicies", named | {"spec": spec})
    spec = {"policyName": "costly", "validationActions": ["Deny"]}
    await client.make(f"{ADMISSION}/validatingadmissionpolicybindings", named | {"spec": spec})
    hook = {
        "name": "never.example.com",
        "rules": rules("secrets"),
        "matchConditions": [{"name": "never", "expression": f"!{costly}"}],
        "clientConfig": {"service": {"namespace": "default", "name": "none"}},
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    await client.make(f"{ADMISSION}/validatingwebhookconfigurations", named | {"webhooks": [hook]})
    empty = config_map(b'"data":{}')
    await client.time("a policy", CONFIG_MAPS, empty, 422)
    await client.time("a webhook's condition", "/api/v1/namespaces/default/secrets", empty, 201)
    assert max(client.stretches.values()) < MAX_STRETCH_S, client.stretches


@pytest.mark.slow
@pytest.mark.serial
async def test_large_definitions_and_their_documents_do_not_block_the_event_loop(
    client: Client,
) -> None:
    fields = {f"f{i}": {"type": "string", "description": f"Field {i}."} for i in range(2000)}
    for i in range(8):
        await client.make(DEFINITIONS, definition(f"large{i}x", fields))
    for i in range(TRIES):
        # Each new definition outdates the documents.
        found = [await client.make(DEFINITIONS, definition(f"small{i}x", {}))]
        found += [await client.send(f"/openapi/{version}", None, 200) for version in ("v3", "v2")]
        if max(found) < MAX_STRETCH_S:
            break
    assert max(found) < MAX_STRETCH_S, found


@pytest.mark.slow
def test_too_many_values_are_rejected_in_each_format() -> None:
    numbers = ",".join("1" * (MAX_VALUES + 1))
    with pytest.raises(StatusError, match="more than 100000 values in one object"):
        decode(f'{{"a":[{numbers}]}}'.encode(), JSON, CONFIG_MAP)
    with pytest.raises(StatusError, match="more than 100000 values"):
        decode(f"a: [{numbers}]".encode(), YAML, CONFIG_MAP)
    with pytest.raises(StatusError, match="more than 100000 values in one object"):
        apply_patch(MERGE, f'{{"a":[{numbers}]}}'.encode(), {}, CONFIG_MAP)
    with pytest.raises(StatusError, match="more than 100000 values in one object"):
        decode(b'{"a":[%b""]}' % (b'"",' * 2 * MAX_VALUES), JSON, CONFIG_MAP)


def test_a_string_may_have_any_number_of_commas_brackets_and_quotes() -> None:
    text = '[{"a\\": 1}],' * MAX_VALUES
    assert decode(json.dumps({"data": {"a": text}}).encode(), JSON, CONFIG_MAP) == {
        "data": {"a": text}
    }
