"""A machine's hub returns what the API server behind it would return."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from podwire.agents.apiserver.handlers import hubs, watch_stream
from podwire.agents.apiserver.rbac.component_tokens import component_token
from podwire.agents.apiserver.storage.cache import Cache
from podwire.cluster.multihost.hub.api import upstream
from podwire.cluster.multihost.hub.api.upstream import Upstream
from podwire.emulator.kube.client import heartbeats
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.hub_frames import Call, Feed, frame
from podwire.emulator.kube.client.resource import CONFIGMAPS, LEASES, PODS
from podwire.emulator.kube.client.rest import RestClient
from tests.support.apiserver.api_servers import TOKEN, MemoryStore, RunningApiServer, api_server
from tests.support.apiserver.hubs import api_hub, node_client
from tests.support.builders import pod
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.cluster.multihost.hub.api.daemon import ApiHubConfig
    from podwire.emulator.kube.client.heartbeats import KubeletClient

KEY = "component-key"
MAPS = "/api/v1/namespaces/default/configmaps"


class Machine(NamedTuple):
    world: RunningApiServer
    hub: ApiHubConfig
    direct: RestClient
    node: KubeletClient


def access(world: RunningApiServer) -> KubeConfig:
    return KubeConfig(world.url, ca_pem=Path(world.pki.ca).read_text(), token=TOKEN)


def token_of(node: str) -> str:
    return component_token(KEY, f"system:node:{node}")


@pytest.fixture
async def machine(tmp_path: Path) -> AsyncIterator[Machine]:
    async with (
        api_server(tmp_path, rbac=True, component_key=KEY) as world,
        api_hub(access(world), tmp_path / "hub", world.pki.cert, world.pki.key) as hub,
        RestClient(access(world), user_agent="kubelet") as direct,
        node_client(hub) as node,
    ):
        yield Machine(world, hub, direct, node)


def config_map(name: str, data: str = "", **labels: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default", "labels": labels}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": data}}


async def test_responses_equal_those_of_the_server(machine: Machine) -> None:
    await machine.node.create(CONFIGMAPS, config_map("one", tier="a"))
    await machine.direct.create(CONFIGMAPS, config_map("two", tier="b"))
    for target in (
        MAPS,
        "/api/v1/configmaps?labelSelector=tier+in+(a,c)",
        f"{MAPS}?fieldSelector=metadata.name=two",
        f"{MAPS}?fieldSelector=metadata.name!=two",
        f"{MAPS}?fieldSelector=nothing=1",
        f"{MAPS}?labelSelector=((&watch=1",
        f"{MAPS}?resourceVersion=x",
        f"{MAPS}?resourceVersionMatch=Exact",
        f"{MAPS}?limit=x",
        f"{MAPS}?watch=1&timeoutSeconds=x",
        f"{MAPS}/one",
        f"{MAPS}/none",
        "/api/v1/namespaces/default/nodes",
        "/api/v1/resourcequotas",
        "/apis/example.com/v1/things",
        "/version",
    ):
        ours, theirs = [await each.raw("GET", target) for each in (machine.node, machine.direct)]
        assert (ours.status, ours.body) == (theirs.status, theirs.body), target
    assert await machine.node.list(CONFIGMAPS, page=1) == await machine.direct.list(CONFIGMAPS)


async def test_a_list_has_every_acknowledged_write(machine: Machine) -> None:
    await machine.direct.create(CONFIGMAPS, config_map("one"))
    for value in map(str, range(20)):
        await machine.direct.patch(CONFIGMAPS, "default", "one", {"data": {"a": value}})
        listed = await machine.node.list(CONFIGMAPS, field_selector="metadata.name=one")
        assert [each["data"]["a"] for each in listed.items] == [value]


@pytest.mark.parametrize(
    "selector", ["", "labelSelector=tier=a", "fieldSelector=status.phase=Pending"]
)
async def test_a_watch_has_the_events_of_the_server(machine: Machine, selector: str) -> None:
    direct, path = machine.direct, f"/api/v1/pods?{selector}"
    await direct.create(PODS, pod("before", "a", namespace="default"))
    revision = json.loads((await machine.node.raw("GET", path)).body)["metadata"]["resourceVersion"]
    await direct.create(PODS, pod("one", "a", namespace="default"))
    for tier in "aba":
        await direct.patch(PODS, "default", "one", {"metadata": {"labels": {"tier": tier}}})
    running = {"status": {"phase": "Running"}}
    await direct.patch(PODS, "default", "one", running, subresource="status")
    await direct.delete(PODS, "default", "one", grace_period_s=0)
    path += f"&watch=1&timeoutSeconds=1&allowWatchBookmarks=1&resourceVersion={revision}"
    ours, theirs = await asyncio.gather(machine.node.raw("GET", path), direct.raw("GET", path))
    assert ours.body == theirs.body
    assert all(kind in ours.body for kind in (b"ADDED", b"MODIFIED", b"DELETED", b"BOOKMARK"))


async def test_a_watch_from_before_the_copy_is_gone(machine: Machine) -> None:
    old = (await machine.direct.list(CONFIGMAPS)).resource_version
    await machine.direct.create(CONFIGMAPS, config_map("one"))
    with pytest.raises(ApiError) as raised:
        async with machine.node.watch(CONFIGMAPS, resource_version=old) as batches:
            await anext(batches)
    assert raised.value.is_expired


@pytest.mark.expected_denial("system:node:a")
async def test_a_node_reads_only_what_it_may(machine: Machine) -> None:
    for name in "ab":
        await machine.direct.create(PODS, pod(name, name, namespace="default"))
    await machine.node.list(PODS)  # the hub now has all pods
    async with node_client(machine.hub, token_of("a"), tls=False) as a:
        own = await a.list(PODS, field_selector="spec.nodeName=a")
        assert [each["metadata"]["name"] for each in own.items] == ["a"]
        for target in (
            "/api/v1/pods",
            "/api/v1/pods?watch=1",
            "/api/v1/pods?fieldSelector=spec.nodeName=b",
            "/api/v1/namespaces/default/pods/b",
            "/api/v1/secrets",
        ):
            assert (await a.raw("GET", target)).status == 403, target
    async with node_client(machine.hub, "wrong") as stranger:
        assert (await stranger.raw("GET", "/api/v1/pods")).status == 401
    with pytest.raises(PermissionError, match="403"):
        await Upstream.connect(replace(machine.hub.server, token=token_of("a")))


@pytest.mark.expected_denial("system:node:a")
async def test_the_server_authorizes_the_query_that_the_hub_serves(machine: Machine) -> None:
    reader, writer = await asyncio.open_unix_connection(machine.hub.socket)
    writer.write(
        "GET /api/v1/pods?a=#&fieldSelector=spec.nodeName=a HTTP/1.1\r\nHost: a\r\n"
        f"Authorization: Bearer {token_of('a')}\r\n\r\n".encode()
    )
    assert (await reader.readline()).split()[1] in (b"400", b"403")
    writer.close()


@pytest.mark.expected_denial("system:node:a")
async def test_heartbeats_are_stored_together_and_authorized_separately(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "GATHER_S", 0.5)
    for name in "abcd":
        metadata = {"name": name, "namespace": "kube-node-lease"}
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
        await machine.direct.create(LEASES, {**lease, "spec": {"holderIdentity": name}})
    time = "2030-01-01T00:00:00.000000Z"
    async with contextlib.AsyncExitStack() as stack:
        renewals = []
        for user, name, spec in (
            ("a", "a", {}),
            ("b", "b", {}),
            ("a", "c", {}),
            ("d", "d", {"leaseDurationSeconds": 5}),
            ("e", "e", {}),
        ):
            node = await stack.enter_async_context(node_client(machine.hub, token_of(user)))
            renewals.append(node.renew(name, {"spec": {"renewTime": time, **spec}}))
        assert await asyncio.gather(*renewals) == [True, True, False, True, False]
    a, b, c, d = (await machine.direct.list(LEASES, "kube-node-lease")).items
    assert [each["spec"].get("renewTime") for each in (a, b, c, d)] == [time, time, None, time]
    assert a["metadata"]["resourceVersion"] == b["metadata"]["resourceVersion"]
    assert d["spec"]["leaseDurationSeconds"] == 5


async def test_a_heartbeat_does_not_wait_longer_than_its_kubelet(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "GATHER_S", 1000.0)  # as behind a server that hangs
    monkeypatch.setattr(heartbeats, "WAIT_S", 0.01)
    reader, writer = await asyncio.open_unix_connection(machine.hub.socket)
    writer.write(
        f"GET {heartbeats.LEASES_OF_NODES}a HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\n"
        f"Upgrade: {heartbeats.PROTOCOL}\r\n\r\n".encode()
    )
    await reader.readuntil(heartbeats.UPGRADED)
    writer.write(b"{}\n")
    assert await reader.read() == b""
    writer.close()


async def test_a_watch_expires_when_the_server_has_lost_events(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, is_broken = MemoryStore(), asyncio.Event()
    follow = Cache._follow

    async def follow_until_broken(cache: Cache, start_revision: int) -> None:
        following = asyncio.create_task(follow(cache, start_revision))
        try:
            await is_broken.wait()
        finally:
            following.cancel()
        is_broken.clear()

    monkeypatch.setattr(Cache, "_follow", follow_until_broken)
    async with (
        api_server(tmp_path, store) as world,
        api_hub(access(world), tmp_path / "hub", world.pki.cert, world.pki.key) as hub,
        node_client(hub) as node,
    ):
        own = "spec.nodeName=a"
        revision = (await node.list(PODS, field_selector=own)).resource_version
        async with node.watch(PODS, resource_version=revision, field_selector=own) as batches:
            is_broken.set()
            with pytest.raises(ApiError) as raised:
                await anext(batches)
        assert raised.value.is_expired
        await node.create(PODS, pod("one", "a", namespace="default"))
        assert len((await node.list(PODS, field_selector=own)).items) == 1


async def test_other_clients_reach_the_server_with_their_certificates(machine: Machine) -> None:
    pki = machine.world.pki
    config = replace(
        machine.hub.server,
        server=f"https://127.0.0.1:{machine.hub.address[1]}",
        token="",
        client_cert_pem=await asyncio.to_thread(Path(pki.client_cert).read_text),
        client_key_pem=await asyncio.to_thread(Path(pki.client_key).read_text),
    )
    async with RestClient(config) as client:
        assert (await client.raw("GET", "/api/v1/secrets")).status == 200


async def test_nothing_is_served_while_the_server_is_down(tmp_path: Path) -> None:
    async with contextlib.AsyncExitStack() as stack, contextlib.AsyncExitStack() as server:
        world = await server.enter_async_context(api_server(tmp_path, MemoryStore()))
        hub = await stack.enter_async_context(
            api_hub(access(world), tmp_path / "hub", world.pki.cert, world.pki.key)
        )
        node = await stack.enter_async_context(node_client(hub))
        revision = (await node.list(CONFIGMAPS)).resource_version
        async with node.watch(CONFIGMAPS, resource_version=revision) as batches:
            await server.aclose()
            with pytest.raises(ApiUnreachableError):
                await anext(batches)

        def is_refused() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(hub.address) != 0

        await until(is_refused)
        with pytest.raises(ApiUnreachableError) as raised:
            await node.raw("GET", MAPS)
        assert not raised.value.sent


async def test_a_slow_node_is_dropped(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_stream, "MAX_WATCH_BACKLOG", 3)
    reader, writer = await asyncio.open_unix_connection(machine.hub.socket)
    writer.write(
        f"GET {MAPS}?watch=1 HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {TOKEN}\r\n\r\n".encode()
    )
    await reader.readuntil(b"\r\n\r\n")
    for number in range(12):
        await machine.node.create(CONFIGMAPS, config_map(f"map-{number}", "x" * 300_000))
    received = b""
    while not received.endswith(b"0\r\n\r\n"):
        received += await reader.read(2**20)
    writer.close()
    assert b"the watch fell behind" in received
    assert b"map-11" not in received


async def test_a_slow_hub_is_dropped(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(hubs, "MAX_BACKLOG_BYTES", 100_000)
    silent = await Upstream.connect(machine.hub.server)
    headers, kind = [("Authorization", f"Bearer {TOKEN}")], ("", "v1", "configmaps")
    silent._writer.write(frame(Call.READ, 0, MAPS, headers, kind, Feed("configmaps")))
    for number in range(60):
        await machine.direct.create(CONFIGMAPS, config_map(f"map-{number}", "x" * 900_000))
        if "disconnecting a hub" in caplog.text:
            break
    silent._writer.transport.abort()
    assert "disconnecting a hub that is" in caplog.text


@pytest.mark.parametrize("data", [b"\xff\xff\xff\xff", frame(99, 0), frame(Call.READ, 0), frame()])
async def test_an_invalid_call_closes_only_its_connection(machine: Machine, data: bytes) -> None:
    broken = await Upstream.connect(machine.hub.server)
    broken._writer.write(data)
    await broken.run()
    assert (await machine.node.raw("GET", MAPS)).status == 200


async def test_a_dropped_feed_is_loaded_again(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "SWEEP_S", 0.001)
    link = await Upstream.connect(machine.hub.server)
    running = asyncio.create_task(link.run())
    feed, headers = (
        Feed("configmaps", "metadata.name", "one"),
        [("Authorization", f"Bearer {TOKEN}")],
    )
    await machine.direct.create(CONFIGMAPS, config_map("one"))
    for _ in range(2):
        with link.replica.reading(feed):
            assert await link.read(MAPS, headers, ("", "v1", "configmaps"), feed) is None
            assert [*link.replica.buckets[feed].entries] == ["default/one"]
        await until(lambda: not link.replica.buckets)
    running.cancel()
    await asyncio.wait([running])
