"""The Python clients' everyday calls have the same results and effects on the real server."""

from __future__ import annotations

import contextlib
import importlib
from typing import TYPE_CHECKING

import pytest

from tests.support.apiserver.api_comparison import Servers, our_api_server
from tests.support.apiserver.clients.comparison import compare, define_widgets, kubeconfig
from tests.support.apiserver.real_apiserver import real_api_server, why_missing

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(why_missing()), reason=why_missing())]

# By call: the end of the one path at which the servers differ.
KNOWN = {
    # Kubernetes takes the metadata that the request lacks from its manager, yet keeps its values.
    "replace only the status": "/managedFields/seed Update /fieldsV1/f:metadata",
    # Kubernetes also names the manager of a TokenRequest, which it does not store.
    "token": "/result/metadata/managedFields",
}


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with (
        real_api_server(tmp_path_factory.mktemp("real")) as real,
        our_api_server(tmp_path_factory.mktemp("ours")) as ours,
    ):
        define_widgets(real)
        define_widgets(ours)
        yield Servers(ours, real)


@pytest.mark.parametrize(
    "client", ["kubernetes", "kubernetes_asyncio", "lightkube", "kr8s", "kopf"]
)
async def test_everyday_calls(servers: Servers, client: str, tmp_path: Path) -> None:
    # The clients take seconds to import, which would delay every collection.
    table = importlib.import_module(f"tests.support.apiserver.clients.{client}_calls")
    found = []
    async with contextlib.AsyncExitStack() as stack:
        connections = [
            await stack.enter_async_context(table.connect(kubeconfig(each, tmp_path)))
            for each in servers
        ]
        for plural, calls in table.CALLS.items():
            for name, call in calls.items():
                differing = await compare(servers, connections, plural, call)
                found += [
                    f"{plural}, {name}: {each}"
                    for each in differing
                    if name not in KNOWN or f"{KNOWN[name]}: ours " not in each
                ]
    assert not found, "\n".join(found)
