"""The default ServiceCIDR, the IPAddresses of Services, bindings and disabled fields."""

from __future__ import annotations

import contextlib
import json
from random import Random
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.agents.apiserver.registry.ip_addresses import MAX_BATCH
from podwire.emulator.kube.apimachinery.kinds.networking import ipaddress
from podwire.emulator.kube.apimachinery.lifecycle import new_uid, prepare_create
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.kube.apimachinery.times import rfc3339
from tests.support.apiserver.api_servers import TOKEN, MemoryStore, api_server
from tests.support.builders import service

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

ADDRESSES = "/apis/networking.k8s.io/v1/ipaddresses"
RANGES = "/apis/networking.k8s.io/v1/servicecidrs"
DEFAULT = "/api/v1/namespaces/default"
SERVICES = f"{DEFAULT}/services"
KUBERNETES = {"10.96.0.1": "kubernetes"}


class Api:
    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session
        self.warnings: list[str] = []

    async def send(self, method: str, path: str, body: Any = None, status: int = 200) -> Any:
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = self._session.request(method, path, json=body, headers={"Content-Type": media})
        async with request as response:
            assert response.status == status, await response.text()
            self.warnings = response.headers.getall("Warning", [])
            return await response.json()

    async def parents(self) -> dict[str, str]:
        found = (await self.send("GET", ADDRESSES))["items"]
        return {each["metadata"]["name"]: each["spec"]["parentRef"]["name"] for each in found}


@contextlib.asynccontextmanager
async def serving(directory: Path, store: MemoryStore | None = None) -> AsyncIterator[Api]:
    headers = {"Authorization": f"Bearer {TOKEN}"}
    async with api_server(directory, store) as server:
        connector = aiohttp.TCPConnector(ssl=False)
        async with aiohttp.ClientSession(server.url, connector=connector, headers=headers) as each:
            yield Api(each)


@pytest.fixture
async def api(tmp_path: Path) -> AsyncIterator[Api]:
    async with serving(tmp_path) as found:
        yield found


async def test_an_ip_address_exists_as_long_as_its_service_has_it(api: Api) -> None:
    await api.send("POST", f"{SERVICES}?dryRun=All", service("dry"), 201)
    await api.send("POST", SERVICES, service("headless", clusterIP="None"), 201)
    web = await api.send("POST", SERVICES, service("web"), 201)
    await api.send("POST", SERVICES, service("web"), 409)
    assert await api.parents() == {**KUBERNETES, web["spec"]["clusterIP"]: "web"}
    address = await api.send("GET", f"{ADDRESSES}/{web['spec']['clusterIP']}")
    # One transaction has written both.
    assert address["metadata"]["resourceVersion"] == web["metadata"]["resourceVersion"]
    external = {"type": "ExternalName", "externalName": "example.com"}
    await api.send("PATCH", f"{SERVICES}/web", {"spec": external})
    assert await api.parents() == KUBERNETES
    web = await api.send("PATCH", f"{SERVICES}/web", {"spec": {"type": "ClusterIP"}})
    assert await api.parents() == {**KUBERNETES, web["spec"]["clusterIP"]: "web"}
    await api.send("DELETE", f"{SERVICES}/web")
    assert await api.parents() == KUBERNETES


async def test_an_ip_address_of_a_user_reserves_the_address(api: Api) -> None:
    parent = {"group": "example.com", "resource": "gateways", "name": "edge"}
    reserved = {"metadata": {"name": "10.96.0.7"}, "spec": {"parentRef": parent}}
    await api.send("POST", ADDRESSES, reserved, 201)
    rejected = await api.send("POST", SERVICES, service("web", clusterIP="10.96.0.7"), 422)
    assert "already allocated" in rejected["message"]
    await api.send("DELETE", f"{ADDRESSES}/10.96.0.7")
    await api.send("POST", SERVICES, service("web", clusterIP="10.96.0.7"), 201)


async def test_a_start_adds_what_is_missing_and_removes_what_is_leaked(tmp_path: Path) -> None:
    store = MemoryStore()
    wanted = {f"10.96.1.{i}": f"s{i}" for i in range(MAX_BATCH + 1)}
    async with serving(tmp_path, store) as api:
        await api.send("POST", SERVICES, service("gone"), 201)
        mine = {"parentRef": {"resource": "services", "name": "mine"}}
        await api.send("POST", ADDRESSES, {"metadata": {"name": "10.96.0.7"}, "spec": mine}, 201)
    del store.data[b"/registry/services/specs/default/gone"]
    del store.data[b"/registry/servicecidrs/kubernetes"]
    for address, name in wanted.items():
        old = service(name, clusterIP=address)
        old["metadata"]["namespace"] = "default"
        await store.create(
            f"/registry/services/specs/default/{name}".encode(), json.dumps(old).encode()
        )
    async with serving(tmp_path, store) as api:
        assert await api.parents() == {**KUBERNETES, **wanted, "10.96.0.7": "mine"}
        default = await api.send("GET", f"{RANGES}/kubernetes")
    assert default["spec"] == {"cidrs": ["10.96.0.0/12"]}
    assert [(c["type"], c["status"]) for c in default["status"]["conditions"]] == [
        ("Ready", "True")
    ]


async def test_only_the_default_range_is_emulated(api: Api) -> None:
    more = {"metadata": {"name": "more"}, "spec": {"cidrs": ["10.200.0.0/24"]}}
    assert (await api.send("POST", RANGES, more, 201))["status"] == {}
    assert "additional ServiceCIDRs are not emulated" in api.warnings[0]
    await api.send("DELETE", f"{RANGES}/kubernetes", status=403)
    both = {"spec": {"cidrs": ["10.96.0.0/12", "fd00::/112"]}}
    assert "not emulated" in (await api.send("PATCH", f"{RANGES}/kubernetes", both, 422))["message"]


async def test_flow_control_warns_that_it_is_only_stored(api: Api) -> None:
    schema = {"metadata": {"name": "a"}, "spec": {"priorityLevelConfiguration": {"name": "low"}}}
    await api.send("POST", "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas", schema, 201)
    assert "not emulated: this FlowSchema is only stored" in api.warnings[0]


async def test_a_binding_assigns_a_pod_once(api: Api) -> None:
    pod = {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "nginx"}]}}
    await api.send("POST", f"{DEFAULT}/pods", pod, 201)
    binding = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "node-1"}}
    wrong = {**binding, "target": {"kind": "Pod", "name": "node-1"}}
    await api.send("POST", f"{DEFAULT}/bindings", wrong, 422)
    await api.send("POST", f"{DEFAULT}/bindings", {**binding, "metadata": {"name": "q"}}, 404)
    await api.send("POST", f"{DEFAULT}/bindings", binding, 201)
    assert (await api.send("GET", f"{DEFAULT}/pods/p"))["spec"]["nodeName"] == "node-1"
    await api.send("POST", f"{DEFAULT}/bindings", binding, 409)
    await api.send("GET", f"{DEFAULT}/bindings", status=405)


@pytest.mark.parametrize("mode", ["Strict", "Ignore"])
async def test_fields_of_disabled_features_are_dropped_with_a_warning(api: Api, mode: str) -> None:
    container = {"name": "c", "image": "nginx", "lifecycle": {"stopSignal": "SIGUSR1"}}
    for name in ("first", "second"):
        spec = {"containers": [container], "hostnameOverride": "x"}
        pod = {"metadata": {"name": name}, "spec": spec}
        made = await api.send("POST", f"{DEFAULT}/pods?fieldValidation={mode}", pod, 201)
        assert "hostnameOverride" not in made["spec"]
        assert made["spec"]["containers"][0]["lifecycle"] == {}
        signal, hostname = api.warnings
        assert "spec.containers[0].lifecycle.stopSignal is not emulated" in signal
        assert "spec.hostnameOverride is not emulated" in hostname


def test_a_generated_ip_address_equals_one_that_passed_validation() -> None:
    service = {"metadata": {"name": "web", "namespace": "default"}}
    generated = ipaddress.of_service("10.96.0.7", service, new_uid(Random(1)), rfc3339(1e9))
    validated = copy_json(generated)
    prepare_create(ipaddress.KIND, validated, namespace="", now=1e9, rng=Random(1))
    assert generated == validated
