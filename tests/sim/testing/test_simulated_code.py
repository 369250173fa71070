"""A user's clocks, randomness and threads follow the simulation, and only while it runs."""

# ruff: noqa: DTZ002, DTZ005, DTZ006, DTZ011
from __future__ import annotations

import asyncio
import dataclasses
import os
import queue
import random
import secrets
import signal
import ssl
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta
from time import monotonic
from typing import TYPE_CHECKING, Any
from unittest import mock

import anyio.from_thread
import anyio.to_thread
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import podwire
from podwire.emulator.base.rng import real_rng
from podwire.emulator.net.sim.loop import StalledError
from podwire.emulator.net.sim.world import EPOCH_S
from podwire.testing.simulation import threads

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

DAY_S = 86_400

# The first call may run ``ip`` to find a MAC address, and a test here must not run a process.
uuid.getnode()


def virtual(main: Any, seed: int = 0) -> Any:
    return podwire.run(main, time="virtual", seed=seed)


def test_all_clocks_are_virtual_and_restored_after_a_failure() -> None:
    @dataclasses.dataclass
    class Order:
        placed: datetime = dataclasses.field(default_factory=datetime.now)

    async def main(default: Callable[[], float] = time.perf_counter) -> None:
        await asyncio.sleep(DAY_S)
        assert monotonic() == default() == time.monotonic_ns() / 1e9 == DAY_S
        assert time.time() == time.time_ns() / 1e9 == EPOCH_S + DAY_S
        assert time.clock_gettime(time.CLOCK_REALTIME) == time.time()
        assert datetime.now(UTC) == datetime(2026, 1, 2, tzinfo=UTC)
        assert Order().placed == datetime.today() == datetime.fromtimestamp(time.time())
        assert (uuid.uuid1().time - 0x01B21DD213814000) // 10**7 == EPOCH_S + DAY_S
        assert time.gmtime()[:3] == (2026, 1, 2)
        assert time.strftime("%c") == time.asctime() == time.ctime() == time.ctime(time.time())
        time.sleep(5)  # noqa: ASYNC251
        assert monotonic() == DAY_S + 5
        raise KeyError

    before, state, now = time.time(), random.getstate(), vars(datetime)["now"]
    with pytest.raises(KeyError):
        virtual(main)
    assert before <= time.time() < before + 60
    assert before - 1 < Order().placed.timestamp() < before + 60
    assert (random.getstate(), vars(datetime)["now"]) == (state, now)
    assert getattr(monotonic, "__self__", None) is time


@dataclasses.dataclass
class Invoice:
    issued: date = dataclasses.field(default_factory=date.today)


def current_date() -> date:
    return date.today()


@pytest.mark.parametrize("read", [current_date, lambda: Invoice().issued])
def test_date_today_raises_in_virtual_time(
    read: Callable[[], date], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def call_a_substitute() -> None:
        current_date()

    async def main() -> bool:
        return read() == datetime.now().date()

    monkeypatch.delitem(sys.modules, "time_machine", raising=False)  # it replaces date.today
    with mock.patch(f"{__name__}.date"):
        virtual(call_a_substitute)
    for _ in range(2):
        with pytest.raises(podwire.UsageError, match=r"use datetime\.now\(\)\.date\(\)"):
            virtual(main)
        read()  # no error in real time


def test_randomness_follows_the_seed_except_for_real_keys() -> None:
    async def main() -> list[object]:
        sources = (random.random, random.Random().random, random.SystemRandom().random)
        drawn = [each() for each in (*sources, uuid.uuid4, secrets.token_hex)]
        return [real_rng().random(), *drawn, await asyncio.to_thread(os.urandom, 8)]

    first, same, other = virtual(main, 1), virtual(main, 1), virtual(main, 2)
    assert first[0] != same[0]
    assert first[1:] == same[1:]
    assert all(a != b for a, b in zip(first, other, strict=True))


def test_time_based_uuids_repeat_with_the_seed_and_keep_their_state_outside() -> None:
    names = ["uuid1", "uuid6", "uuid7"]

    def draw() -> list[uuid.UUID]:
        return [getattr(uuid, name)() for name in names * 2]

    def state() -> dict[str, object]:
        return {name: value for name, value in vars(uuid).items() if name.startswith("_last_")}

    async def main() -> list[uuid.UUID]:
        return draw()

    first = virtual(main, 3)
    draw()
    outside = state()
    assert virtual(main, 3) == first
    assert state() == outside


def test_an_unrelated_thread_keeps_the_real_clock() -> None:
    asked, answers = threading.Event(), queue.Queue[float]()
    thread = threading.Thread(target=lambda: asked.wait(30) and answers.put(time.time()))
    thread.start()

    async def main() -> float:
        await asyncio.to_thread(asked.set)
        return answers.get()

    before = time.time()
    assert before <= virtual(main) <= time.time()
    thread.join()


@pytest.mark.parametrize("lock_type", [threading.Lock, threading.RLock])
@pytest.mark.parametrize("in_thread", [asyncio.to_thread, anyio.to_thread.run_sync])
def test_threads_take_turns_in_virtual_time(in_thread: Any, lock_type: Any) -> None:
    lock, ended = lock_type(), []

    def work(number: int) -> None:
        with lock:
            time.sleep(10)
        with pytest.raises(queue.Empty):
            queue.Queue[int]().get(timeout=1)
        ended.append((number, monotonic()))

    async def main() -> None:
        await asyncio.gather(*(in_thread(work, number) for number in range(4)))

    virtual(main)
    assert ended == [(0, 11), (1, 21), (2, 31), (3, 41)]


def test_the_clock_waits_for_a_thread_that_calls_back_into_the_loop() -> None:
    def work() -> float:
        sum(range(300_000))
        anyio.from_thread.run(asyncio.sleep, 3)
        return monotonic()

    async def main() -> float:
        async with asyncio.timeout(4):
            return await anyio.to_thread.run_sync(work)

    assert virtual(main) == 3


def test_a_pool_with_older_threads_and_blocking_joins_are_simulated() -> None:
    async def main() -> float:
        await asyncio.get_running_loop().run_in_executor(pool, time.sleep, 100)
        pool.submit(time.sleep, 100).result()
        timer = threading.Timer(100, lambda: None)
        timer.start()
        timer.join()
        return monotonic()

    with ThreadPoolExecutor(1) as pool:
        assert virtual(main) == virtual(main) == 300
        assert pool.submit(time.time).result() != EPOCH_S + 300


def spin() -> None:
    while True:
        pass


def poll() -> None:
    while True:
        time.sleep(60)


@pytest.mark.parametrize("endless", [spin, poll, threading.Event().wait])
def test_an_endless_thread_is_an_error(endless: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threads, "STUCK_AFTER_S", 0.3)

    async def main() -> None:
        call = asyncio.ensure_future(asyncio.to_thread(endless))
        while not call.done():
            await asyncio.wait({call}, timeout=10)

    with pytest.raises(StalledError, match=rf"(?s)without finishing.*in {endless.__name__}"):
        virtual(main)


def test_the_exit_of_a_stuck_thread_does_not_hide_the_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(threads, "STUCK_AFTER_S", 0.3)
    exits = []

    async def main() -> None:
        call = asyncio.ensure_future(asyncio.to_thread(spin))
        try:
            await asyncio.wait({call})
        finally:
            while not call.done():
                await asyncio.wait({call}, timeout=1)
            exits.append(type(call.exception()))

    with pytest.raises(StalledError, match="without finishing"):
        virtual(main)
    assert exits == [SystemExit]


def test_a_timeout_signal_aborts_the_run_whichever_task_it_interrupts() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda *_: None)
        loop.call_soon(signal.raise_signal, signal.SIGALRM)
        await asyncio.sleep(1)

    previous = signal.signal(signal.SIGALRM, lambda *_: pytest.fail("too slow"))
    try:
        with pytest.raises(pytest.fail.Exception, match="too slow"):
            virtual(main)
    finally:
        signal.signal(signal.SIGALRM, previous)


def write_certificate(path: Path, start: datetime) -> None:
    """Write a key and a self-signed certificate that is valid for a day."""
    key, name = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=web")
    end = start + timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, end)
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path.write_bytes(builder.sign(key, None).public_bytes(pem) + secret)


def test_a_certificate_is_valid_by_either_clock(tmp_path: Path) -> None:
    async def connect(path: Path) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(path)
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trust.load_verify_locations(path)
        async with await asyncio.start_server(lambda _, w: w.close(), None, 443, ssl=context):
            _, writer = await asyncio.open_connection(
                "localhost", 443, ssl=trust, server_hostname="web"
            )
            writer.close()

    async def main() -> None:
        await connect(tmp_path / "real")
        write_certificate(tmp_path / "virtual", datetime.now(UTC))
        await connect(tmp_path / "virtual")
        await asyncio.sleep(2 * DAY_S)
        with pytest.raises(ssl.SSLCertVerificationError, match="has expired"):
            await connect(tmp_path / "virtual")

    write_certificate(tmp_path / "real", datetime.now(UTC))
    virtual(main)


def test_a_second_cluster_follows_the_first() -> None:
    async def main() -> None:
        for nodes in (1, 2):
            async with podwire.Cluster(nodes=nodes, dns=False, time="virtual") as cluster:
                listed = await cluster.exec("node-0", "kubectl", "get", "nodes", "-o", "name")
                assert len(listed.stdout.split()) == nodes

    virtual(main)
