"""Weave's HTTP API, as its script and its CNI plugin call it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp.test_utils import TestClient, TestServer

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.node.addresses import Addresses
from podwire.agents.weave.node.http_api import make_app
from tests.support.networks.weave_addresses import Mesh, Node
from tests.unit.agents.weave.test_status import REPORT

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence

    from podwire.agents.weave.core.ipam.storage import Address


class Router:
    """Records the calls that it receives."""

    def __init__(self) -> None:
        self.calls: list[object] = []

    def report(self) -> Mapping[str, Any]:
        return REPORT

    def connect(self, peers: Sequence[str], *, replace: bool) -> None:
        if "x:y" in peers:
            raise MeshError('invalid peer name "x:y", should be host[:port]')
        self.calls.append((*peers, replace))

    def forget(self, peers: Sequence[str]) -> None:
        self.calls.append((*peers,))

    def expose(self, address: Address, *, skip_nat: bool) -> None:
        self.calls.append((str(address), skip_nat))


class Api:
    """A client of the API of the first of two nodes."""

    def __init__(self, client: TestClient[Any, Any], router: Router, node: Node) -> None:
        self.client, self.router, self.node = client, router, node

    async def call(self, method: str, path: str, **options: Any) -> tuple[int, str]:
        async with self.client.request(method, path, **options) as response:
            return response.status, await response.text()


@pytest.fixture
async def api() -> AsyncIterator[Api]:
    mesh = Mesh()
    node, other = mesh.add(0, quorum=1), mesh.add(1, quorum=0)
    for each in (node, other):
        each.allocate("weave:expose")
        mesh.run()
    router = Router()
    app = make_app(router, Addresses(node.allocator, lambda: None), clients=["127.0.0.1"])
    async with TestClient(TestServer(app, handler_cancellation=True)) as client:
        yield Api(client, router, node)


@pytest.mark.parametrize(
    ("method", "path", "status", "text"),
    [
        ("POST", "/ip/pod", 200, "10.32.0.2/12"),
        ("GET", "/ip/weave:expose", 200, "10.32.0.1/12"),
        ("GET", "/ip/pod", 200, ""),
        ("GET", "/ip", 200, '{"owned":[{"containerid":"weave:expose","addrs":["10.32.0.1/12"]}]}'),
        ("POST", "/ip/pod/10.33.0.0/24", 200, "10.33.0.1/24"),
        (
            "POST",
            "/ip/pod/10.33.0.1/24",
            400,
            "invalid subnet - bits after network prefix are not all zero: 10.33.0.1/24\n",
        ),
        (
            "POST",
            "/ip/pod/10.33.0.0/31",
            400,
            "invalid subnet - smaller than minimum size 4: 10.33.0.0/31\n",
        ),
        ("POST", "/ip/pod/10.0.0.0/8", 400, "range 10.0.0.0/8 out of bounds: 10.32.0.0/12\n"),
        ("POST", "/ip/pod/10.33.0.0/x", 400, "invalid CIDR address: 10.33.0.0/x\n"),
        ("PUT", "/ip/pod/10.33.0.7/12", 204, ""),
        (
            "PUT",
            "/ip/pod/10.32.0.1/12",
            400,
            "Unable to claim: address 10.32.0.1 is already owned by weave:expose\n",
        ),
        ("DELETE", "/ip/weave:expose", 204, ""),
        ("DELETE", "/ip/pod", 400, "Delete: no addresses for pod\n"),
        ("DELETE", "/ip/weave:expose/10.32.0.1", 204, ""),
        (
            "DELETE",
            "/ip/pod/10.32.0.1",
            400,
            "Unable to free: Free: address 10.32.0.1 not found for pod\n",
        ),
        ("GET", "/ipinfo/defaultsubnet", 200, "10.32.0.0/12"),
        ("GET", "/ipinfo/tracker", 200, "no-masq-local\n"),
        ("GET", "/ring", 200, ""),
        ("DELETE", "/peer/kube-1", 200, "262144 IPs taken over from kube-1\n"),
        ("DELETE", "/peer", 204, ""),
        ("GET", "/status/targets", 200, "10.10.95.206\n10.10.95.207\n"),
        ("GET", "/status/nothing", 404, "404: Not Found"),
        ("GET", "/status/dns", 500, "error during template execution\n"),
        ("GET", "/domain", 404, "404: Not Found"),
        ("GET", "/report", 400, "error: must supply one format parameter\n"),
        ("GET", "/report?format={{.Version}}", 200, "2.8.1"),
        ("GET", "/report?format={{%20.Router.Name%20}}", 200, "ce:31:e0:06:45:1a"),
        ("GET", "/report?format={{.Nope}}", 400, 'error: the report has no field ".Nope"\n'),
    ],
)
async def test_responses(api: Api, method: str, path: str, status: int, text: str) -> None:
    assert await api.call(method, path) == (status, text)


async def test_the_full_report(api: Api) -> None:
    status, text = await api.call("GET", "/report", headers={"Accept": "application/json"})
    assert status == 200
    assert text.startswith('{\n    "Ready": true,\n    "Version": "2.8.1",\n')


async def test_peers_and_the_bridge(api: Api) -> None:
    calls: list[tuple[str, Any]] = [
        ("/connect", [("peer", "a"), ("peer", "b:1"), ("replace", "true")]),
        ("/forget", [("peer", "a")]),
        ("/expose/10.32.0.1/12", [("skipNAT", "true")]),
    ]
    for path, form in calls:
        assert (await api.call("POST", path, data=form))[0] < 300
    assert api.router.calls == [("a", "b:1", True), ("a",), ("10.32.0.1/12", True)]
    assert await api.call("POST", "/connect", data={"peer": "x:y"}) == (
        400,
        'invalid peer name "x:y", should be host[:port]\n',
    )


async def test_a_request_waits_until_there_is_an_address(api: Api) -> None:
    small = "/10.33.0.0/30"
    for ident in ("a", "b"):
        assert (await api.call("POST", f"/ip/{ident}{small}"))[0] == 200
    waiting = asyncio.create_task(api.call("POST", f"/ip/c{small}"))
    async with asyncio.timeout(60):
        while not api.node.allocator.waiting:
            await asyncio.sleep(0)
        assert await api.call("DELETE", "/ip/a") == (204, "")
        assert await waiting == (200, "10.33.0.1/30")


async def test_a_cancelled_request_is_forgotten(api: Api) -> None:
    small = "/10.33.0.0/30"
    for ident in ("a", "b"):
        await api.call("POST", f"/ip/{ident}{small}")
    waiting = asyncio.create_task(api.call("POST", f"/ip/c{small}"))
    async with asyncio.timeout(60):
        while not api.node.allocator.waiting:
            await asyncio.sleep(0)
        waiting.cancel()
        while api.node.allocator.waiting:
            await asyncio.sleep(0)


async def test_other_users_may_not_use_it() -> None:
    node = Mesh().add(0, quorum=1)
    app = make_app(Router(), Addresses(node.allocator, lambda: None), clients=["192.0.2.1"])
    async with TestClient(TestServer(app)) as client:
        response = await client.get("/status")
        assert (response.status, await response.text()) == (403, "access denied for 127.0.0.1\n")
