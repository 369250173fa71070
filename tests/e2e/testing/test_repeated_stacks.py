"""A library behaves the same in each run of a process: Podwire's own state belongs to no pod."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import aiohttp
import httpx
import pytest
import requests
from grpclib import client as grpc_client

import podwire
from podwire import Cluster
from tests.e2e.testing.test_served_stacks import PORT, bound
from tests.support.stacks import GREETING, with_grpclib
from tests.support.stacks.table import STACKS, WORKS, Stack

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

URL = f"http://server:{PORT}/"
REQUESTS = 3


def connections_in_two_runs(server: str, request: Callable[[], Awaitable[Any]]) -> list[int]:
    """Return the number of connections that the server gets in each of two clusters."""

    async def count() -> int:
        async with (
            Cluster(nodes=1, time="virtual") as cluster,
            cluster.serve(bound(server, "serve", "0.0.0.0"), name="server", port=PORT),
            cluster.capture("server") as packets,
        ):
            assert await cluster.call(request) == GREETING
        return len({(each.src, each.src_port) for each in packets if each.dst_port == PORT})

    return [podwire.run(count, time="virtual") for _ in range(2)]


@pytest.mark.thorough(
    "websockets", "grpclib", "tornado", "twisted", "uvloop", "trio", "hypercorn", "anyio", "stdlib"
)
@pytest.mark.parametrize(
    "stack",
    [each for each in STACKS if WORKS in (each.server, each.client)],
    ids=lambda each: each.name,
)
def test_a_request_takes_one_connection_in_each_run(stack: Stack) -> None:
    request = bound(stack.client_module, "request", "server")
    assert connections_in_two_runs(stack.server_module, request) == [1, 1]


async def pooled_aiohttp() -> bytes:
    async with aiohttp.ClientSession() as http:
        return [await (await http.get(URL)).read() for _ in range(REQUESTS)][-1]


async def pooled_httpx() -> bytes:
    async with httpx.AsyncClient() as http:
        return [(await http.get(URL)).content for _ in range(REQUESTS)][-1]


async def pooled_blocking_httpx() -> bytes:
    with httpx.Client() as http:
        return [(await asyncio.to_thread(http.get, URL)).content for _ in range(REQUESTS)][-1]


async def pooled_requests() -> bytes:
    with requests.Session() as http:
        return [(await asyncio.to_thread(http.get, URL)).content for _ in range(REQUESTS)][-1]


async def pooled_grpclib() -> bytes:
    async with grpc_client.Channel("server", PORT, codec=with_grpclib.Bytes()) as channel:
        greet = grpc_client.UnaryUnaryMethod(channel, with_grpclib.METHOD, bytes, bytes)
        return [await greet(b"?") for _ in range(REQUESTS)][-1]


@pytest.mark.parametrize(
    ("server", "request_repeatedly"),
    [
        ("with_aiohttp", pooled_aiohttp),
        ("with_aiohttp", pooled_httpx),
        ("with_aiohttp", pooled_blocking_httpx),
        ("with_aiohttp", pooled_requests),
        ("with_grpclib", pooled_grpclib),
    ],
)
def test_a_pool_reuses_its_connection_in_each_run(
    server: str, request_repeatedly: Callable[[], Awaitable[bytes]]
) -> None:
    assert connections_in_two_runs(server, request_repeatedly) == [1, 1]
