"""The API server's responses when two clients, or a client and etcd, act concurrently."""

from __future__ import annotations

import asyncio
import json
import logging
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

from podwire.agents.apiserver.config import MAX_WATCH_BACKLOG
from podwire.agents.apiserver.handlers import watch_stream
from podwire.agents.apiserver.handlers.watch_stream import Watch, Watcher
from podwire.agents.apiserver.protocol.forms import ALL_KINDS, Form
from podwire.agents.apiserver.protocol.negotiate import accepted
from podwire.agents.apiserver.registry.objects import Objects
from podwire.agents.apiserver.registry.service_hooks import ServiceHooks
from podwire.agents.apiserver.registry.services import ServiceAddresses
from podwire.agents.apiserver.storage.cache import Cache, object_key
from podwire.agents.apiserver.storage.entries import Entry, Event
from podwire.agents.apiserver.storage.selection import Selection
from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.kube.apimachinery import labels
from podwire.emulator.kube.apimachinery.fieldselector import FieldSelector
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.options import DeleteOptions, ListOptions
from podwire.emulator.kube.apimachinery.resources import Registry
from podwire.emulator.kube.apimachinery.status import StatusError, unavailable
from tests.support.apiserver.api_servers import TOKEN, MemoryStore, api_server

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path

    from podwire.agents.apiserver.storage.store import Written

MAPS = Registry(load_kinds()).get("", "v1", "configmaps")
KEY = object_key("configmaps", "default", "m")
EVERY_MAP = Selection(MAPS, "", labels.parse(""), FieldSelector(()))


class RacingStore(MemoryStore):
    """A store in which another client writes just before the next removal."""

    def __init__(self) -> None:
        super().__init__()
        self.overtake: Any = None

    async def remove(self, key: bytes, revision: int) -> Written:
        if self.overtake is not None:
            self.overtake, overtake = None, self.overtake
            overtake()
        return await super().remove(key, revision)


class Setup:
    """Objects over a store, with the cache that follows it."""

    def __init__(self) -> None:
        self.store = RacingStore()
        self.cache = Cache(self.store, logging.getLogger("test"))
        rng = seeded_rng(1, "races")
        self.addresses = ServiceAddresses("10.96.0.0/12", (30000, 32767), rng)
        self.objects = Objects(self.cache, self.store, lambda: 1.7e9, rng)
        hooks = ServiceHooks(self.objects, self.addresses)
        self.objects.hooks.by_directory["services/specs"] = hooks


@pytest.fixture
async def setup() -> AsyncIterator[Setup]:
    made = Setup()
    follower = asyncio.create_task(made.cache.run(), name="cache")
    await made.cache.loaded.wait()
    await made.objects.create(
        Registry(load_kinds()).get("", "v1", "namespaces"), {"metadata": {"name": "default"}}, ""
    )
    yield made
    follower.cancel()
    await asyncio.gather(follower, return_exceptions=True)


def with_data(value: bytes, text: str) -> bytes:
    obj = json.loads(value)
    obj["data"] = {"a": text}
    return json.dumps(obj).encode()


async def test_removing_the_last_finalizer_deletes_the_object_despite_a_concurrent_write(
    setup: Setup,
) -> None:
    meta = {"name": "m", "finalizers": ["x.example/y"]}
    await setup.objects.create(MAPS, {"metadata": meta}, "default")
    await setup.objects.delete(MAPS, "default", "m", DeleteOptions())

    def write() -> None:
        setup.store._put(KEY, with_data(setup.store.data[KEY].value, "between"))

    setup.store.overtake = write

    def release(old: dict[str, Any]) -> dict[str, Any]:
        old["metadata"].pop("finalizers")
        return old

    await setup.objects.modify(MAPS, "default", "m", release)
    assert KEY not in setup.store.data


async def test_an_externally_removed_object_is_not_found_and_does_not_block_reads(
    setup: Setup,
) -> None:
    """The newest revision of etcd may be of a key this server does not follow."""
    await setup.objects.create(MAPS, {"metadata": {"name": "m"}}, "default")

    def remove() -> None:
        del setup.store.data[KEY]
        setup.store.revision += 2

    setup.store.overtake = remove
    with pytest.raises(StatusError) as caught:
        await setup.objects.delete(MAPS, "default", "m", DeleteOptions())
    assert caught.value.code == 404
    async with asyncio.timeout(30):
        await setup.cache.fresh()


def entry(revision: int, **labels: str) -> Entry:
    obj = {"metadata": {"name": "m", "namespace": "default", "labels": labels}}
    return Entry("default/m", json.dumps(obj).encode(), revision)


def test_an_object_that_leaves_a_selection_is_sent_in_its_last_matching_state() -> None:
    """Cacher: the previous object under the revision of the change."""
    watcher = Watcher(lambda one: one.obj["metadata"]["labels"].get("app") == "a")
    watcher.deliver(Event(entry(5, app="a"), entry(6, app="b"), 6))
    ((kind, event),) = watcher.queue
    assert kind == "DELETED"
    shown = event.shown(kind).obj["metadata"]
    assert (shown["labels"], shown["resourceVersion"]) == ({"app": "a"}, "6")


def test_a_watcher_that_lost_an_event_is_given_no_later_ones() -> None:
    watcher = Watcher(lambda _: True)
    for revision in range(MAX_WATCH_BACKLOG + 1):
        watcher.deliver(Event(None, entry(revision), revision))
    assert watcher.lost
    watcher.queue.clear()
    watcher.deliver(Event(None, entry(99_999), 99_999))
    assert not watcher.queue


class Lines:
    """A response and the form of its lines: ``word revision``."""

    async def prepare(self, entries: object) -> None:
        """Nothing is converted."""

    def __init__(self) -> None:
        self.words: list[tuple[str, int]] = []
        self.transport = object()

    async def write(self, data: bytes) -> None:
        words = data.split()
        self.words += [
            (kind.decode(), int(number))
            for kind, number in zip(words[::2], words[1::2], strict=True)
        ]
        await asyncio.sleep(0)

    def line(self, kind: str, event: Event) -> bytes:
        return b"%b %d\n" % (kind.encode(), event.revision)

    def bookmark(self, revision: int, annotations: dict[str, str] | None) -> bytes:
        return b"BOOKMARK %d\n" % revision


async def test_a_bookmark_never_overtakes_an_event(
    setup: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its timer may expire in the same event loop iteration in which a change arrives."""
    monkeypatch.setattr(watch_stream, "next_tick", lambda now, period_s: now)
    lines, loop = Lines(), asyncio.get_running_loop()
    options = ListOptions(allow_watch_bookmarks=True)
    watcher = Watcher(lambda _: True)

    def change(revision: int, turns: int) -> None:
        if turns:
            loop.call_soon(change, revision, turns - 1)
            return
        setup.cache.revision = revision
        watcher.deliver(Event(None, entry(revision), revision))
        if revision < 1300:
            loop.call_soon(change, revision + 1, revision % 5)

    change(1001, 0)
    stream: Any = lines
    await watch_stream._pump(
        stream, stream.write, watcher, setup.cache, Watch(options, EVERY_MAP, stream, 0.2)
    )
    order = [(revision, kind == "BOOKMARK") for kind, revision in lines.words]
    assert {kind for kind, _ in lines.words} == {"ADDED", "BOOKMARK"}
    assert order == sorted(order)


async def test_a_watch_that_falls_behind_gets_an_expired_error_and_closes(setup: Setup) -> None:
    written: list[bytes] = []

    class Stream:
        async def write(self, data: bytes) -> None:
            written.append(data)

    stream: Any = Stream()
    watcher = Watcher(lambda _: True)
    watcher.deliver(None)
    options = ListOptions()
    async with asyncio.timeout(30):
        await watch_stream._pump(
            stream, stream.write, watcher, setup.cache, Watch(options, EVERY_MAP, stream, 60)
        )
    (line,) = written
    told = json.loads(line)
    assert (told["type"], told["object"]["code"], told["object"]["reason"]) == (
        "ERROR",
        410,
        "Expired",
    )


async def test_a_client_that_leaves_is_soon_forgotten(
    setup: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No event occurs that could reveal that the client has stopped reading."""
    monkeypatch.setattr(watch_stream, "WATCH_LIVENESS_S", 0.01)
    bucket = setup.cache.bucket(MAPS.directory)

    async def watch(request: web.Request) -> web.StreamResponse:
        form = Form(MAPS, accepted("application/json", kinds=ALL_KINDS), lambda: 1.7e9)
        watch = Watch(ListOptions(), EVERY_MAP, form, 1800)
        return await watch_stream.serve(request, setup.cache, watch)

    app = web.Application()
    app.router.add_get("/", watch)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        url = f"http://127.0.0.1:{runner.addresses[0][1]}/"
        async with asyncio.timeout(60):
            async with aiohttp.ClientSession() as http, http.get(url) as answer:
                assert answer.status == 200
                assert len(bucket.watchers) == 1
            while bucket.watchers:
                await asyncio.sleep(0.001)
    finally:
        await runner.cleanup()


async def test_the_address_of_an_interrupted_write_is_not_assigned_twice(setup: Setup) -> None:
    """The write was applied, but its response was lost, and the address had been released."""
    services = Registry(load_kinds()).get("", "v1", "services")
    spec = {"clusterIP": "10.96.0.10", "ports": [{"port": 80}]}
    create = setup.store.create_all

    async def cut_off(items: Sequence[tuple[bytes, bytes]], ttl_s: int = 0) -> Written:
        await create(items, ttl_s)
        raise unavailable("etcd is not responding")

    setup.store.create_all = cut_off  # type: ignore[method-assign]
    with pytest.raises(StatusError, match="is not responding"):
        await setup.objects.create(services, {"metadata": {"name": "a"}, "spec": spec}, "default")
    setup.store.create_all = create  # type: ignore[method-assign]
    await setup.cache.reach(setup.store.revision)
    stored = [entry.obj for entry in setup.objects.bucket(services).entries.values()]
    for _ in range(2):
        assert setup.addresses.adopt(stored) == []
    with pytest.raises(StatusError, match="already allocated"):
        await setup.objects.create(services, {"metadata": {"name": "b"}, "spec": spec}, "default")


async def test_several_clients_can_apply_a_new_object_concurrently(tmp_path: Path) -> None:
    async def apply(session: aiohttp.ClientSession, manager: str) -> int:
        async with session.patch(
            "/api/v1/namespaces/default/configmaps/m",
            params={"fieldManager": manager},
            json={"apiVersion": "v1", "kind": "ConfigMap", "data": {manager: "here"}},
            headers={"Content-Type": "application/apply-patch+yaml"},
        ) as answer:
            return answer.status

    async with (
        api_server(tmp_path) as world,
        aiohttp.ClientSession(
            world.url,
            connector=aiohttp.TCPConnector(ssl=False),
            headers={"Authorization": f"Bearer {TOKEN}"},
        ) as session,
    ):
        managers = ["a", "b", "c", "d"]
        codes = await asyncio.gather(*(apply(session, manager) for manager in managers))
        assert sorted(codes) == [200, 200, 200, 201]
        async with session.get("/api/v1/namespaces/default/configmaps/m") as answer:
            assert sorted((await answer.json())["data"]) == managers
