"""A plain function with a port runs on the event loop, and must not wait there forever."""

from __future__ import annotations

import asyncio
import http.server
import threading
import time
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire import Cluster, UsageError
from podwire.testing.serving import blocked_loop

if TYPE_CHECKING:
    from collections.abc import Callable

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

REMEDY = r"does not return.*asyncio\.to_thread\(main\)"


def poll(thread: threading.Thread) -> None:
    while thread.is_alive():
        time.sleep(0.05)


def server_in_a_thread(wait: Callable[[threading.Thread], object]) -> Callable[[], None]:
    def main() -> None:
        with http.server.HTTPServer(("", 80), http.server.BaseHTTPRequestHandler) as server:
            thread = threading.Thread(target=server.serve_forever)
            thread.start()
            wait(thread)

    return main


def slow_factory() -> Any:
    loader = threading.Thread(target=time.sleep, args=(0.35,))
    loader.start()
    assert not threading.Event().wait(0.15)
    loader.join()
    assert not loader.is_alive()
    return lambda reader, writer: writer.close()


@pytest.mark.parametrize("mode", ["real", "virtual"])
def test_only_a_function_that_waits_for_its_server_or_too_long_fails(
    mode: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blocked_loop, "LISTENING_S", 0.1)

    async def check() -> None:
        async with Cluster(nodes=1, dns=False, time=mode) as cluster:
            waits = (lambda thread: thread.join(), lambda _: threading.Event().wait(), poll)
            for number, wait in enumerate(waits):
                with pytest.raises(UsageError, match=f"listens on port 80, but {REMEDY}"):
                    async with cluster.serve(server_in_a_thread(wait), name=f"w{number}", port=80):
                        pass
            stuck = threading.Event().wait
            with pytest.raises(UsageError, match=REMEDY):
                async with cluster.serve(stuck, name="stuck", port=80, startup_timeout=0.2):
                    pass
            async with cluster.serve(slow_factory, name="slow", port=80):
                pass
            main = server_in_a_thread(lambda thread: thread.join())
            async with cluster.serve(lambda: asyncio.to_thread(main), name="web", port=80):
                pass

    podwire.run(check, time=mode)
