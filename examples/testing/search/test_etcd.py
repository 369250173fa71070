"""A real three-member etcd loses no acknowledged write under random faults."""

import asyncio
import base64
import contextlib
import itertools
import os
import shutil
import time

import aiohttp
import pytest

ETCD = os.environ.get("PODWIRE_TEST_ETCD") or shutil.which("etcd")
MEMBERS = ("etcd-0", "etcd-1", "etcd-2")
CHAOS_S = 10
RECOVERY_S = 60


def command(name, data):
    peers = ",".join(f"{member}=http://{member}:2380" for member in MEMBERS)
    return [
        *(ETCD, f"--name={name}", f"--data-dir={data}", f"--initial-cluster={peers}"),
        "--listen-peer-urls=http://0.0.0.0:2380",
        "--listen-client-urls=http://0.0.0.0:2379",
        f"--initial-advertise-peer-urls=http://{name}:2380",
        f"--advertise-client-urls=http://{name}:2379",
    ]


def encoded(text):
    return base64.b64encode(text.encode()).decode()


async def call(http, member, method, **request):
    """Return the response of a member's JSON API, or None if the request failed."""
    try:
        async with http.post(f"http://{member}:2379/v3/kv/{method}", json=request) as response:
            return await response.json()
    except (aiohttp.ClientError, TimeoutError):
        await asyncio.sleep(0.1)
        return None


async def keep_writing(http, member, acknowledged):
    for number in itertools.count():
        key = encoded(f"key/{member}/{number}")
        if await call(http, member, "put", key=key, value=key):
            acknowledged.add(key)
            await asyncio.sleep(0.05)


async def stored_keys(http, member):
    """Read all keys through one member, as soon as it is part of a quorum."""
    deadline = time.monotonic() + RECOVERY_S
    while time.monotonic() < deadline:
        if found := await call(http, member, "range", key=encoded("key/"), range_end=encoded("l")):
            return {pair["key"] for pair in found.get("kvs", ())}
    raise TimeoutError(f"{member} has not recovered")


@pytest.mark.skipif(not ETCD, reason="etcd is not installed")
@pytest.mark.podwire(seed=1)
async def test_no_acknowledged_write_is_lost(podwire_cluster, tmp_path):
    acknowledged = set()
    async with contextlib.AsyncExitStack() as stack:
        for number, name in enumerate(MEMBERS):
            argv, node = command(name, tmp_path / name), f"node-{number}"
            member = podwire_cluster.run(argv, name=name, port=2379, ports=[2380], node=node)
            await stack.enter_async_context(member)
        session = podwire_cluster.session(timeout=aiohttp.ClientTimeout(2), raise_for_status=True)
        http = await stack.enter_async_context(session)
        assert await stored_keys(http, MEMBERS[0]) == set()

        writers = [asyncio.create_task(keep_writing(http, name, acknowledged)) for name in MEMBERS]
        async with podwire_cluster.chaos(targets=MEMBERS) as chaos:
            await asyncio.sleep(CHAOS_S)
        for writer in writers:
            writer.cancel()
        print(chaos)

        assert acknowledged
        for name in MEMBERS:
            assert acknowledged - await stored_keys(http, name) == set()
