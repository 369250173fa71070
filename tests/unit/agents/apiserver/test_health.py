"""The API server's health checks, with the messages of the real one."""

from __future__ import annotations

from typing import Any

import pytest
from aiohttp.test_utils import make_mocked_request

from podwire.agents.apiserver.handlers import health
from podwire.agents.apiserver.protocol.request import Request


class Etcd:
    """A store that responds or fails."""

    def __init__(self, error: Exception | None) -> None:
        self.error = error

    async def load(self, prefix: bytes) -> tuple[list[Any], int]:
        if self.error is not None:
            raise self.error
        return [], 1


@pytest.mark.parametrize(
    ("path", "error", "status", "text"),
    [
        ("/readyz", None, 200, "ok"),
        ("/readyz?verbose", None, 200, "[+]ping ok\n[+]etcd ok\nreadyz check passed\n"),
        ("/livez/ping?verbose", OSError(), 200, "[+]ping ok\nlivez check passed\n"),
        (
            "/healthz",
            OSError("no route"),
            500,
            "[+]ping ok\n[-]etcd failed: reason withheld\nhealthz check failed\n",
        ),
        (
            "/livez?verbose&exclude=etcd&exclude=cats",
            OSError(),
            200,
            "[+]ping ok\n[+]etcd excluded: ok\n"
            'warn: some health checks cannot be excluded: no matches for "cats"\n'
            "livez check passed\n",
        ),
        ("/readyz/cats", None, 404, "404 page not found\n"),
    ],
)
async def test_health_checks_report_their_results(
    path: str, error: Exception | None, status: int, text: str
) -> None:
    parts = path.partition("?")[0].strip("/").split("/")
    found = await health.serve(
        Request.from_http(make_mocked_request("GET", path)), parts, Etcd(error)
    )  # type: ignore[arg-type]
    assert (found.status, found.text) == (status, text)
