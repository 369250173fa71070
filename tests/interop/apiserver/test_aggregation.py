"""An extension server on the host, reached from the API server through an ExternalName."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import datetime
import json
import random
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

from podwire.agents.apiserver.config import FrontProxy
from podwire.agents.controllers import ControllersConfig, run_controllers
from podwire.cluster.state.authority import Authority
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client import KubeConfig
from tests.support.apiserver.api_servers import TOKEN, api_server, free_port
from tests.support.apiserver.extension_server import BASE, GROUP, VERSION, Wardle, server_tls

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.apiserver.api_servers import RunningApiServer

Obj = dict[str, Any]
SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
NAME = f"{VERSION}.{GROUP}"
FLUNDERS = f"{BASE}/namespaces/default/flunders"
AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


class AggregationSetup:
    """The API server, a session with it, and the extension server."""

    def __init__(
        self, world: RunningApiServer, session: aiohttp.ClientSession, wardle: Wardle
    ) -> None:
        self.world = world
        self.session = session
        self.wardle = wardle
        self.port = 0
        self.bundle = b""
        # Another CA.
        self.foreign = Path(world.pki.ca).read_bytes()

    async def ask(self, method: str, path: str, **options: Any) -> tuple[int, Any]:
        async with self.session.request(method, path, **options) as answer:
            text = await answer.text()
            is_json = answer.content_type == "application/json"
            return answer.status, json.loads(text) if is_json else text

    def service(self, **spec: Any) -> Obj:
        """The APIService of the group."""
        spec = {
            "group": GROUP,
            "version": VERSION,
            "groupPriorityMinimum": 18_500,
            "versionPriority": 15,
            "service": {"namespace": "default", "name": "wardle", "port": self.port},
            "caBundle": base64.b64encode(self.bundle).decode(),
        } | spec
        return {"metadata": {"name": NAME}, "spec": spec}

    async def condition(self, reason: str) -> Obj:
        """The condition of the group, once it has this reason."""
        found: Obj = {}
        async with asyncio.timeout(60):
            while found.get("reason") != reason:
                _, obj = await self.ask("GET", f"{SERVICES}/{NAME}")
                found = next(iter(obj.get("status", {}).get("conditions", ())), {})
                await asyncio.sleep(0.02)
        return found

    async def register(self, **spec: Any) -> None:
        """Create the APIService, and wait until it is available."""
        code, made = await self.ask("POST", SERVICES, json=self.service(**spec))
        assert code == 201, made
        await self.condition("Passed")


@pytest.fixture
async def place(tmp_path: Path) -> AsyncIterator[AggregationSetup]:
    now = datetime.datetime.now(datetime.UTC)
    front = Authority(tmp_path / "front", now, "front-proxy-ca", "front-proxy-ca")
    pair = front.issue("front-proxy-client", "front-proxy-client")
    identity = FrontProxy(str(pair.cert), str(pair.key), str(front.ca.cert))
    wardle = Wardle()
    async with contextlib.AsyncExitStack() as stack:
        world = await stack.enter_async_context(api_server(tmp_path, front_proxy=identity))
        session = await stack.enter_async_context(
            aiohttp.ClientSession(
                world.url,
                connector=aiohttp.TCPConnector(ssl=False),
                headers={"Authorization": f"Bearer {TOKEN}"},
            )
        )
        found = AggregationSetup(world, session, wardle)
        trusted = front.ca.cert.read_text()
        tls, found.bundle = server_tls(tmp_path / "own", ["wardle.default.svc"], trusted, now)
        runner = web.AppRunner(
            wardle.application(), handler_cancellation=True, shutdown_timeout=0.1
        )
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        found.port = free_port()
        await web.TCPSite(runner, "127.0.0.1", found.port, ssl_context=tls).start()
        outside = {"type": "ExternalName", "externalName": "localhost"}
        body = {"metadata": {"name": "wardle"}, "spec": outside}
        code, made = await found.ask("POST", "/api/v1/namespaces/default/services", json=body)
        assert code == 201, made
        yield found


async def test_requests_watches_and_upgrades_pass_through(place: AggregationSetup) -> None:
    await place.register()
    spoofed = {"X-Remote-User": "root", "X-Remote-Group": "system:masters", "X-Mine": "1"}
    body = {"apiVersion": f"{GROUP}/{VERSION}", "kind": "Flunder", "metadata": {"name": "a"}}
    code, made = await place.ask("POST", f"{FLUNDERS}?dryRun=", json=body, headers=spoofed)
    assert (code, made["metadata"]["name"]) == (201, "a")
    _, headers, certificate = place.wardle.asked[-1]
    assert certificate == "front-proxy-client"
    told = [(k, v) for k, v in headers if k.lower().startswith(("x-", "auth"))]
    groups = [("X-Remote-Group", each) for each in ("system:masters", "system:authenticated")]
    assert told == [("X-Mine", "1"), ("X-Remote-User", "tester"), *groups]
    assert await place.ask("GET", f"{FLUNDERS}/b") == (
        404,
        {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            "message": f'flunders.{GROUP} "b" not found',
            "reason": "NotFound",
            "code": 404,
        },
    )
    async with place.session.get(f"{BASE}/flunders", params={"watch": "true"}) as stream:
        code, _ = await place.ask("DELETE", f"{FLUNDERS}/a")
        async with asyncio.timeout(60):
            event = json.loads(await stream.content.readline())
    assert (code, event["type"], event["object"]["metadata"]["name"]) == (200, "DELETED", "a")
    async with place.session.ws_connect(f"{BASE}/echo") as socket:
        await socket.send_str("hello")
        assert await socket.receive_str(timeout=60) == "HELLO"
        await socket.send_str("again")
        assert await socket.receive_str(timeout=60) == "AGAIN"
    page = {"Origin": "https://elsewhere.example.com"}
    with pytest.raises(aiohttp.WSServerHandshakeError) as caught:
        await place.session.ws_connect(f"{BASE}/echo", headers=page)
    assert caught.value.status == 403
    async with place.session.get(f"{FLUNDERS}/b", headers={
        "Connection": "Upgrade", "Upgrade": "websocket",
    }) as refused:  # fmt: skip
        assert refused.status == 404
        assert "not found" in await refused.text()


async def test_the_group_is_in_every_list(place: AggregationSetup) -> None:
    await place.register()
    _, found = await place.ask("GET", "/apis")
    names = [each["name"] for each in found["groups"]]
    assert names[:3] == ["apiregistration.k8s.io", GROUP, "apps"]
    version = {"groupVersion": f"{GROUP}/{VERSION}", "version": VERSION}
    group = {"name": GROUP, "versions": [version], "preferredVersion": version}
    assert found["groups"][1] == group
    _, single = await place.ask("GET", f"/apis/{GROUP}")
    assert single == {"kind": "APIGroup", "apiVersion": "v1", **group}
    _, listed = await place.ask("GET", BASE)
    assert [each["name"] for each in listed["resources"]] == ["flunders", "flunders/status"]
    _, found = await place.ask("GET", "/apis", headers={"Accept": AGGREGATED})
    (entry,) = found["items"][1]["versions"]
    assert (entry["freshness"], entry["resources"][0]["shortNames"]) == ("Current", ["fl"])
    _, index = await place.ask("GET", "/openapi/v3")
    url = index["paths"][BASE[1:]]["serverRelativeURL"]
    _, document = await place.ask("GET", url)
    assert "example.Flunder" in document["components"]["schemas"]
    async with place.session.get("/openapi/v2") as answer:
        data = await answer.read()
    assert b"What a flunder refers to." in data
    assert b"io.k8s.api.core.v1.Pod" in data


async def test_a_failing_server_is_unavailable_until_it_responds(place: AggregationSetup) -> None:
    place.wardle.is_broken = True
    code, made = await place.ask("POST", SERVICES, json=place.service())
    assert (code, made["status"]) == (201, {})
    found = await place.condition("FailedDiscoveryCheck")
    url = f"https://localhost:{place.port}{BASE}"
    why = f"bad status from {url}: 500"
    assert found["message"] == f"failing or missing response from {url}: {why}"
    assert await place.ask("GET", FLUNDERS) == (503, "service unavailable\n")
    _, listed = await place.ask("GET", "/apis", headers={"Accept": AGGREGATED})
    assert listed["items"][1]["versions"][0]["freshness"] == "Stale"
    _, index = await place.ask("GET", "/openapi/v3")
    assert BASE[1:] not in index["paths"]
    place.wardle.is_broken = False
    await place.condition("Passed")
    assert (await place.ask("GET", FLUNDERS))[0] == 200


async def test_certificates_are_verified_unless_verification_is_disabled(
    place: AggregationSetup,
) -> None:
    wrong = place.service(caBundle=base64.b64encode(place.foreign).decode())
    await place.ask("POST", SERVICES, json=wrong)
    found = await place.condition("FailedDiscoveryCheck")
    assert found["message"].endswith("x509: certificate signed by unknown authority")
    for bundle in ("AAAA", "?"):
        patch = {"spec": {"caBundle": bundle}}
        media = {"Content-Type": "application/merge-patch+json"}
        await place.ask("PATCH", f"{SERVICES}/{NAME}", json=patch, headers=media)
        await place.condition("FailedDiscoveryCheck")
    patch = {"spec": {"caBundle": None, "insecureSkipTLSVerify": True}}
    await place.ask("PATCH", f"{SERVICES}/{NAME}", json=patch, headers=media)
    await place.condition("Passed")


async def test_deleting_an_api_service_frees_its_group(place: AggregationSetup) -> None:
    await place.register()
    definition = {
        "metadata": {"name": f"flunders.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {"plural": "flunders", "kind": "Flunder"},
            "versions": [
                {"name": VERSION, "served": True, "storage": True, "schema": {
                    "openAPIV3Schema": {"type": "object"},
                }}
            ],
        },
    }  # fmt: skip
    assert (await place.ask("DELETE", f"{SERVICES}/{NAME}"))[0] == 200
    assert (await place.ask("GET", BASE))[0] == 404
    _, found = await place.ask("GET", "/apis")
    assert GROUP not in [each["name"] for each in found["groups"]]
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    code, made = await place.ask("POST", definitions, json=definition)
    assert code == 201, made
    # Built-in groups stay local, even if an APIService claims them.
    await place.condition("Local")
    asked = len(place.wardle.asked)
    media = {"Content-Type": "application/merge-patch+json"}
    await place.ask("PATCH", f"{SERVICES}/{NAME}", json=place.service(), headers=media)
    await place.condition("Local")
    code, listed = await place.ask("GET", FLUNDERS)
    assert (code, listed["items"], len(place.wardle.asked)) == (200, [], asked)
    # The built-in APIServices are recreated.
    assert (await place.ask("DELETE", f"{SERVICES}/v1.apps"))[0] == 200
    async with asyncio.timeout(60):
        while (await place.ask("GET", f"{SERVICES}/v1.apps"))[0] != 200:
            await asyncio.sleep(0.02)


async def test_owners_outlive_the_absence_of_their_server(place: AggregationSetup) -> None:
    """The garbage collector follows the group, and deletes nothing while it is unavailable."""
    maps = "/api/v1/namespaces/default/configmaps"

    async def owned(name: str, owner: str, uid: str) -> None:
        reference = {"apiVersion": f"{GROUP}/{VERSION}", "kind": "Flunder"}
        reference |= {"name": owner, "uid": uid}
        body = {"metadata": {"name": name, "ownerReferences": [reference]}}
        assert (await place.ask("POST", maps, json=body))[0] == 201

    async def gone(name: str) -> None:
        async with asyncio.timeout(60):
            while (await place.ask("GET", f"{maps}/{name}"))[0] != 404:
                await asyncio.sleep(0.02)

    async def followed(*, wanted: bool) -> None:
        async with asyncio.timeout(60):
            while any("informers.flunders" in str(t) for t in asyncio.all_tasks()) != wanted:
                await asyncio.sleep(0.02)

    ca_pem = Path(place.world.pki.ca).read_text()  # noqa: ASYNC240
    config = ControllersConfig(KubeConfig(place.world.url, ca_pem=ca_pem, token=TOKEN))
    controllers = asyncio.create_task(
        run_controllers(config, RoleEnv(real_clock(), random.Random(7)))
    )
    try:
        await place.register()
        _, owner = await place.ask("POST", FLUNDERS, json={"metadata": {"name": "owner"}})
        await owned("kept", "owner", owner["metadata"]["uid"])
        await followed(wanted=True)
        assert (await place.ask("DELETE", f"{SERVICES}/{NAME}"))[0] == 200
        await followed(wanted=False)
        await owned("lost", "nobody", "none")
        await place.register()
        await gone("lost")
        assert (await place.ask("GET", f"{maps}/kept"))[0] == 200
        assert (await place.ask("DELETE", f"{FLUNDERS}/owner"))[0] == 200
        await gone("kept")
    finally:
        controllers.cancel()
        await asyncio.gather(controllers, return_exceptions=True)
